"""Why neither of two algorithms leads: their times are close, or the evaluations or the seeds are too few."""

import math
from dataclasses import replace

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.inference.significance import (
    compute_gap,
    compute_speedup_interval,
    have_enough_seeds,
    is_practical_tie,
    is_significantly_faster,
)
from testbed.spec.horizon import TIME_RTOL
from testbed.spec.sections.seeds import StoppingRule


def get_margin(row: AlgorithmSummary) -> float:
    """Return the relative difference up to which times are close."""
    if row.sequential:
        return row.sequential.rule.margin
    return StoppingRule.margin


def is_coarse(row: AlgorithmSummary) -> bool:
    """Return whether one evaluation interval can hide a difference beyond the margin."""
    return row.time.value > 0 and compute_gap(get_margin(row) * row.time.value, row.resolution) > 0


def is_at_first_evaluation(row: AlgorithmSummary) -> bool:
    """Return whether the median run met the target before a second evaluation of a trained model was due."""
    return row.time.value > 0 and compute_gap(row.time.value, 2 * row.resolution) > 0


def are_equal(first: AlgorithmSummary, other: AlgorithmSummary) -> bool:
    """Return whether two algorithms have the same seeds, and the same time in each."""
    return first.times.keys() == other.times.keys() and _agree_in_every_seed(first, other, 0.0)


def are_close(first: AlgorithmSummary, other: AlgorithmSummary) -> bool:
    """Return whether the times are shown to differ by no more than the margin."""
    if first.sequential:
        return is_practical_tie(first, other) and not is_coarse(first)
    interval = compute_speedup_interval(first, other)
    if interval is None or not have_enough_seeds(first, other):
        return False
    low, high = interval
    limit = 1 + get_margin(first) + TIME_RTOL
    return 1 / limit <= low and high <= limit


def needs_evaluations(first: AlgorithmSummary, other: AlgorithmSummary) -> bool:
    """Return whether the evaluation interval keeps `first` from leading, so that more seeds would not help."""
    resolution = max(first.resolution, other.resolution)
    if not resolution or not first.time.value or math.isinf(other.time.value):
        return False
    if not is_coarse(replace(first, resolution=resolution)):  # more seeds can show a tie
        return False
    if first.sequential and is_practical_tie(first, other):  # its margin is at least one interval
        return True
    if compute_gap(first.time.value, other.time.value, resolution) > 0 or are_close(first, other):
        return False
    if is_at_first_evaluation(other) or _agree_in_every_seed(first, other, resolution):
        return True
    return is_significantly_faster(replace(first, resolution=0.0), replace(other, resolution=0.0), 0.0)


def _agree_in_every_seed(first: AlgorithmSummary, other: AlgorithmSummary, tolerance: float) -> bool:
    """Return whether there are common seeds, and the times of each differ by at most `tolerance` seconds."""
    pairs = [sorted((time, other.times[seed])) for seed, time in first.times.items() if seed in other.times]
    return bool(pairs) and all(time == later or compute_gap(time, later, tolerance) <= 0 for time, later in pairs)
