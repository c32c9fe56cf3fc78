"""How many times faster, quicker or thriftier one algorithm is than another."""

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
    """How many times faster than the baseline."""

    factor: float
    bound: str = ""
    """">" if the baseline never reached the target (the factor is at least this), "<" if the algorithm did not."""
    interval: tuple[float, float] | None = None
    """The 95 % confidence interval, with 0 or infinity for an unknown end. None for a single seed and for a bound."""


def faster(one: AlgorithmSummary, other: AlgorithmSummary) -> Speedup | None:
    """Return how many times faster `one` is than `other`, with its interval; None where that is not known.

    Where both have the same seeds, their runs are paired.
    """
    speedup = compare(one.time.middle, other.time.middle, (one.limit, other.limit))
    return speedup if speedup is None or speedup.bound else replace(speedup, interval=speedup_interval(one, other))


def speedup_interval(one: AlgorithmSummary, other: AlgorithmSummary) -> tuple[float, float] | None:
    """Return the 95 % confidence interval of the speed-up of `one` over `other`; None if either has a single seed."""
    return _interval(one.times, other.times, (one.censored_at, other.censored_at), (one.resolution, other.resolution))


def scale_resolution(resolution: float, time: float, amount: float) -> float:
    """Return how much of an `amount` that accumulated over `time` seconds falls into one evaluation interval."""
    return amount * resolution / time if 0 < time < math.inf and math.isfinite(amount) else 0.0


def thriftier(one: EnergyUsed, other: EnergyUsed) -> Speedup:
    """Return how many times less energy `one` took to the target than `other`, which both reached in most seeds."""
    factor = times_less(one.to_target.middle, other.to_target.middle)
    resolution = one.resolution, other.resolution
    return Speedup(factor, interval=_interval(one.by_seed, other.by_seed, resolution=resolution))


def quicker(one: AlgorithmSummary, other: AlgorithmSummary) -> Speedup | None:
    """Return how many times less time `one` takes per epoch than `other`; None where one of them is not known."""
    if one.epoch is None or other.epoch is None:
        return None
    return Speedup(other.epoch.middle / one.epoch.middle, interval=_interval(one.epochs, other.epochs))


def slowest(times: Mapping[str, float], limits: Mapping[str, float]) -> str:
    """Return the algorithm that takes longest to the target, or has not reached it after the longest time.

    Empty without any. One that ended before others arrived does not count: it could have been faster than they are.
    """
    latest = max(filter(math.isfinite, times.values()), default=0.0)
    ends = {label: limits[label] if math.isinf(time) else time for label, time in times.items()}
    able = [label for label, end in ends.items() if end >= latest]
    return max(able, key=lambda label: (ends[label], math.isinf(times[label])), default="")


def _interval(
    mine: Mapping[int, float],
    others: Mapping[int, float],
    censored_at: tuple[float, float] = (0.0, 0.0),
    resolution: tuple[float, float] = (0.0, 0.0),
) -> tuple[float, float] | None:
    """Return the `ratio_interval` of values by seed; None if either sample has a single seed."""
    if min(len(mine), len(others)) < 2:
        return None
    if mine is others:
        return 1.0, 1.0
    own, other = ([values[seed] for seed in sorted(values)] for values in (mine, others))
    return ratio_interval(own, other, mine.keys() == others.keys(), censored_at=censored_at, resolution=resolution)


def compare(mine: float, other: float, limits: tuple[float, float]) -> Speedup | None:
    """Return how many times faster `mine` seconds are than `other`; a bound if one of them is infinite.

    `limits` are until when each of the two had time. None where neither arrived, and where the one that did not ended
    before the other arrived, so that it is not known which would have been faster.
    """
    bound = ">" if math.isinf(other) else "<" if math.isinf(mine) else ""
    late = other > limits[0] if math.isinf(mine) else math.isinf(other) and mine > limits[1]
    if late:
        return None
    mine, other = (limit if math.isinf(time) else time for time, limit in zip((mine, other), limits, strict=True))
    return Speedup(times_less(mine, other), bound)


def times_less(mine: float, other: float) -> float:
    """Return how many times less `mine` is than `other`; 1 where both are 0."""
    if mine == other:
        return 1.0
    return other / mine if mine > 0 else math.inf
