"""Union and coverage of possibly overlapping time intervals."""

import numpy as np
import numpy.typing as npt

FloatArray = npt.NDArray[np.float64]
Intervals = tuple[FloatArray, FloatArray]
"""Start and end times of a set of intervals."""
NO_INTERVALS: Intervals = np.empty(0), np.empty(0)


def merge_intervals(starts: npt.ArrayLike, ends: npt.ArrayLike) -> Intervals:
    """Merge overlapping and adjacent intervals, and sort the result."""
    begin, end = np.asarray(starts, np.float64), np.asarray(ends, np.float64)
    order = np.argsort(begin, kind="stable")
    begin, end = begin[order], np.maximum.accumulate(end[order])
    first = np.append(True, begin[1:] > end[:-1])[: len(begin)]
    last = np.append(first[1:], True)[: len(begin)]
    return begin[first], end[last]


def union_length(starts: npt.ArrayLike, ends: npt.ArrayLike) -> float:
    """Return the total length covered by the intervals."""
    begin, end = merge_intervals(starts, ends)
    return float((end - begin).sum())


def compute_coverage(intervals: Intervals, points: FloatArray) -> FloatArray:
    """Return the cumulative length of the merged `intervals` at each of `points`."""
    starts, ends = intervals
    if not len(starts):
        return np.zeros(len(points))
    lengths = np.cumsum(ends - starts)
    knots, covered = np.stack(intervals, 1).ravel(), np.stack([lengths - (ends - starts), lengths], 1).ravel()
    cumulative: FloatArray = np.interp(points, knots, covered)
    return cumulative


def compute_coverage_outside(
    starts: npt.ArrayLike, ends: npt.ArrayLike, excluded: Intervals, points: FloatArray
) -> FloatArray:
    """Return the cumulative length of the intervals at each of `points`, omitting the merged `excluded` intervals."""
    union = merge_intervals(np.append(starts, excluded[0]), np.append(ends, excluded[1]))
    return np.maximum(compute_coverage(union, points) - compute_coverage(excluded, points), 0.0)


def compute_bin_coverage(intervals: Intervals, edges: FloatArray) -> FloatArray:
    """Return the fraction of each bin that the merged `intervals` cover."""
    fractions: FloatArray = np.diff(compute_coverage(intervals, edges)) / np.diff(edges)
    return fractions
