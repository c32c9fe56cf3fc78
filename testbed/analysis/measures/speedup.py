"""Speedup ratios and their confidence intervals, with support for censored times."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from testbed.analysis.measures.bootstrap import ratio_interval

if TYPE_CHECKING:
    from testbed.analysis.measures.summary import AlgorithmSummary, EnergyUsed


@dataclass(frozen=True)
class Speedup:
    """Speedup of an algorithm over a baseline."""

    factor: float
    bound: str = ""
    """Either ">" if the baseline missed the target (`factor` is a lower bound), "<" if the algorithm did, or empty."""
    interval: tuple[float, float] | None = None
    """The 95% confidence interval, with 0 or infinity for an unknown end. None for a single seed or a bound."""


def faster(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time to target, or None if it is undetermined.

    Runs are paired if both algorithms have the same seeds.
    """
    speedup = compare(result.time.middle, base.time.middle, (result.limit, base.limit))
    return speedup if speedup is None or speedup.bound else replace(speedup, interval=speedup_interval(result, base))


def speedup_interval(result: AlgorithmSummary, base: AlgorithmSummary) -> tuple[float, float] | None:
    """Return the 95% confidence interval of the speedup of `result` over `base`, or None for a single seed."""
    censored_at = result.censored_at, base.censored_at
    return compute_seed_interval(result.times, base.times, censored_at, (result.resolution, base.resolution))


def scale_resolution(resolution: float, time: float, amount: float) -> float:
    """Convert a time resolution to the unit of an `amount` that accumulated over `time` seconds."""
    return amount * resolution / time if 0 < time < math.inf and math.isfinite(amount) else 0.0


def thriftier(result: EnergyUsed, base: EnergyUsed) -> Speedup:
    """Return the energy to target of `base` divided by that of `result`. Both medians must be finite."""
    factor = times_less(result.to_target.middle, base.to_target.middle)
    resolution = result.resolution, base.resolution
    return Speedup(factor, interval=compute_seed_interval(result.by_seed, base.by_seed, resolution=resolution))


def quicker(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time per epoch, or None if either time is unknown."""
    if result.epoch is None or base.epoch is None:
        return None
    return Speedup(base.epoch.middle / result.epoch.middle, interval=compute_seed_interval(result.epochs, base.epochs))


def slowest(times: Mapping[str, float], limits: Mapping[str, float]) -> str:
    """Return the algorithm with the longest time to target, using its time limit if censored; "" if there is none.

    An algorithm that stopped before another reached the target is skipped, because it might have been faster.
    """
    latest = max(filter(math.isfinite, times.values()), default=0.0)
    ends = {label: limits[label] if math.isinf(time) else time for label, time in times.items()}
    candidates = [label for label, end in ends.items() if end >= latest]
    return max(candidates, key=lambda label: (ends[label], math.isinf(times[label])), default="")


def compute_seed_interval(
    values: Mapping[int, float],
    others: Mapping[int, float],
    censored_at: tuple[float, float] = (0.0, 0.0),
    resolution: tuple[float, float] = (0.0, 0.0),
) -> tuple[float, float] | None:
    """Return the confidence interval of the ratio of two samples keyed by seed, or None for a single seed."""
    if min(len(values), len(others)) < 2:
        return None
    if values is others:
        return 1.0, 1.0
    samples = [[by_seed[seed] for seed in sorted(by_seed)] for by_seed in (values, others)]
    paired = values.keys() == others.keys()
    return ratio_interval(samples[0], samples[1], paired, censored_at=censored_at, resolution=resolution)


def compare(value: float, base: float, limits: tuple[float, float]) -> Speedup | None:
    """Return the speedup `base / value` of two times, which is a bound if one of them is censored.

    `limits` holds the time limit of each. Return None if both are censored, or if the censored run stopped before the
    other reached the target.
    """
    bound = ">" if math.isinf(base) else "<" if math.isinf(value) else ""
    if (math.isinf(value) and base > limits[0]) or (math.isinf(base) and not math.isinf(value) and value > limits[1]):
        return None
    value, base = (limit if math.isinf(time) else time for time, limit in zip((value, base), limits, strict=True))
    return Speedup(times_less(value, base), bound)


def times_less(value: float, base: float) -> float:
    """Return `base / value`, or 1 if they are equal, including when both are 0."""
    if value == base:
        return 1.0
    return base / value if value > 0 else math.inf
