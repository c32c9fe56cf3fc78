"""Ratios between two algorithms, their confidence intervals, and tests for a lead or a tie."""

import math
from collections.abc import Mapping
from dataclasses import replace

from testbed.analysis.measures.algorithm_summary import (
    AlgorithmSummary,
    EnergyUsage,
)
from testbed.analysis.measures.inference import confidence_intervals as stats
from testbed.analysis.measures.inference.sequential import SequentialTest
from testbed.analysis.measures.inference.speedup import Speedup, compare_times, compute_ratio
from testbed.spec.horizon import TIME_RTOL

RATIO_INTERVAL_NAME = "the 95% confidence interval"
MIN_SEEDS = 3
"""Fewest seeds that can show a lead or a tie. With two, equal algorithms that often miss get a lead in about 10%."""
TIME_DECIMALS = 9
"""Decimal places to which times in seconds are compared. Smaller differences are rounding errors."""


def compute_speedup(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time to target, or None if it is undetermined.

    Runs are paired if both algorithms have the same seeds.
    """
    speedup = compare_times(result.time.value, base.time.value, (result.bounds.value, base.bounds.value))
    if speedup is None or speedup.bound:
        return speedup
    return replace(speedup, interval=compute_speedup_interval(result, base))


def compute_speedup_interval(result: AlgorithmSummary, base: AlgorithmSummary) -> tuple[float, float] | None:
    """Return the 95% confidence interval for the speedup of `result` over `base`, or None for a single seed."""
    if result.sequential:
        return _compute_sequential_interval(result.sequential, result, base)
    censored_at = result.censored_at, base.censored_at
    return compute_ratio_interval(result.times, base.times, censored_at, (result.resolution, base.resolution))


def _compute_sequential_interval(
    test: SequentialTest, result: AlgorithmSummary, base: AlgorithmSummary
) -> tuple[float, float]:
    """Return the confidence sequence for the speedup of `result` over `base`, widened to the ratio of their medians."""
    if result.times is base.times:
        return 1.0, 1.0
    low = test.compute_lower_bound(result.times, base.times, base.censored_at, base.resolution)
    inverse = test.compute_lower_bound(base.times, result.times, result.censored_at, result.resolution)
    high = 1 / inverse if inverse else math.inf
    factor = compute_ratio(result.time.value, base.time.value)
    return min(low, factor), max(high, factor)


def get_tie_margin(first: AlgorithmSummary, other: AlgorithmSummary) -> float:
    """Return the relative margin of a tie under `seeds: auto`, which is at least one evaluation interval."""
    assert first.sequential is not None
    if not first.time.value:
        return first.sequential.rule.margin
    interval = max(first.resolution, other.resolution) / first.time.value
    return max(first.sequential.rule.margin, interval)


def is_practical_tie(first: AlgorithmSummary, other: AlgorithmSummary) -> bool:
    """Return whether the sequential test shows that the measured times differ by no more than the margin."""
    assert first.sequential is not None
    if math.isinf(other.time.value):
        return False
    bounds = (
        first.sequential.compute_lower_bound(first.times, other.times, other.censored_at),
        first.sequential.compute_lower_bound(other.times, first.times, first.censored_at),
    )
    return min(bounds) * (1 + get_tie_margin(first, other)) >= 1 - TIME_RTOL


def compute_energy_ratio(result: EnergyUsage, base: EnergyUsage) -> Speedup:
    """Return the energy-to-target ratio `base` / `result`. Both medians must be finite."""
    factor = compute_ratio(result.to_target.value, base.to_target.value)
    resolution = result.resolution, base.resolution
    return Speedup(factor, interval=compute_ratio_interval(result.by_seed, base.by_seed, resolution=resolution))


def compute_epoch_speedup(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time per epoch, or None if either time is unknown."""
    if result.epoch is None or base.epoch is None:
        return None
    return Speedup(
        base.epoch.value / result.epoch.value, interval=compute_ratio_interval(result.epoch_times, base.epoch_times)
    )


def compute_ratio_interval(
    values: Mapping[int, float],
    others: Mapping[int, float],
    censored_at: tuple[float, float] = (0.0, 0.0),
    resolution: tuple[float, float] = (0.0, 0.0),
) -> tuple[float, float] | None:
    """Return the confidence interval for the ratio of two samples keyed by seed, or None for a single seed."""
    if min(len(values), len(others)) < 2:
        return None
    if values is others:
        return 1.0, 1.0
    sample = [values[seed] for seed in sorted(values)]
    other_sample = [others[seed] for seed in sorted(others)]
    paired = values.keys() == others.keys()
    return stats.compute_ratio_interval(sample, other_sample, paired, censored_at=censored_at, resolution=resolution)


def have_enough_seeds(*rows: AlgorithmSummary) -> bool:
    """Return whether a verdict may rely on the confidence intervals between these algorithms."""
    return all(row.num_seeds >= MIN_SEEDS for row in rows)


def is_significantly_faster(result: AlgorithmSummary, other: AlgorithmSummary, resolution: float) -> bool:
    """Return whether the 95% confidence interval for the speedup of `result` over `other` is entirely above 1.

    The medians must also differ by more than `resolution` seconds. With a single seed there is no interval, so the
    observed times are compared. A verdict also needs `have_enough_seeds`.
    """
    if math.isinf(other.time.value) and other.bounds.value < result.time.value:
        return False
    interval = compute_speedup_interval(result, other)
    if interval:
        significant = interval[0] > 1 + TIME_RTOL
    else:
        significant = compute_gap(result.time.high, other.time.low) > 0
    return significant and compute_gap(result.time.value, other.time.value, resolution) > 0


def compute_gap(time: float, later: float, resolution: float = 0.0) -> float:
    """Return the seconds by which `later` exceeds `time` and one evaluation interval, without rounding errors."""
    return round(later - time - resolution, TIME_DECIMALS)


def is_ahead(first: AlgorithmSummary, other: AlgorithmSummary, resolution: float) -> bool:
    """Return whether `first` leads `other`: significantly, or with a range of times that ends before the other's."""
    if math.isinf(first.time.value):
        return False
    if math.isinf(other.time.value) or is_significantly_faster(first, other, resolution):
        return True
    # A time is rounded up by less than the resolution.
    ranges_differ = compute_gap(first.time.high, other.time.low, resolution) >= 0
    medians_differ = compute_gap(first.time.value, other.time.value, resolution) > 0
    return ranges_differ and medians_differ
