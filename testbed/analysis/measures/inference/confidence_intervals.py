"""Ranges and 95% confidence intervals over seeds.

A run that misses the target is right-censored, and its value is infinite. The percentile bootstrap is not used: it
never leaves the range of the sample, which contains the median in only 75% of experiments with three seeds.

One unusually slow run widens the interval of a speedup, even if it is a rival's. `seeds: auto` copes with such runs.
"""

import math
import statistics
from collections.abc import Callable, Sequence

import numpy as np
import numpy.typing as npt
import scipy  # loads scipy.special on first use, which results with few seeds avoid

CONFIDENCE_LEVEL = 0.95
TAIL = (1 - CONFIDENCE_LEVEL) / 2
MAX_RANGE_SEEDS = 5
"""Largest sample size for which the median has no distribution-free 95% confidence interval."""

FloatArray = npt.NDArray[np.float64]
Statistic = Callable[[FloatArray], FloatArray]
"""Function that reduces each row of a matrix to a scalar."""


def median(rows: FloatArray) -> FloatArray:
    """Return the median of each row, which is infinite if either middle value is infinite."""
    ordered = np.sort(rows, axis=1)
    low, high = (rows.shape[1] - 1) // 2, rows.shape[1] // 2
    medians: FloatArray = (ordered[:, low] + ordered[:, high]) / 2
    return medians


def sample_median(values: npt.ArrayLike) -> float:
    """Return the median of a single sample, which may contain censored values."""
    return float(median(np.array([values], np.float64))[0])


def mean(rows: FloatArray) -> FloatArray:
    """Return the mean of every row."""
    means: FloatArray = rows.mean(axis=1)
    return means


def compute_interval(values: Sequence[float], statistic: Statistic = median) -> tuple[float, float]:
    """Return the range of up to five values, or else the 95% confidence interval of their median or mean.

    The interval of a median inverts the sign test, so it is valid for any distribution, including ties and censored
    values. Means use Student's t interval, and other statistics use the range.
    """
    ordered, count = np.sort(np.asarray(values, float)), len(values)
    if count > MAX_RANGE_SEEDS and statistic is median:
        rank = int(np.sum(scipy.special.bdtr(np.arange(count), count, 0.5) <= TAIL))
        return float(ordered[rank - 1]), float(ordered[-rank])
    if count > MAX_RANGE_SEEDS and statistic is mean and np.isfinite(ordered).all():
        margin = _t_margin(ordered)
        return float(ordered.mean()) - margin, float(ordered.mean()) + margin
    return float(ordered[0]), float(ordered[-1])


def compute_difference_interval(values: Sequence[float], others: Sequence[float], paired: bool) -> tuple[float, float]:
    """Return the 95% t interval of the amount by which the mean of `values` exceeds that of `others`.

    It is unbounded with a single seed or an infinite value. `paired` samples have the same seeds in the same order.
    """
    sample, other = np.asarray(values, float), np.asarray(others, float)
    if min(len(sample), len(other)) < 2 or not np.isfinite([*sample, *other]).all():
        return -math.inf, math.inf
    difference = float(sample.mean() - other.mean())
    margin = _t_margin(sample - other) if paired else _t_margin(sample, other)
    return difference - margin, difference + margin


def compute_ratio_interval(
    values: Sequence[float],
    others: Sequence[float],
    paired: bool,
    *,
    censored_at: tuple[float, float] = (0.0, 0.0),
    resolution: tuple[float, float] = (0.0, 0.0),
) -> tuple[float, float]:
    """Return the 95% confidence interval of the factor by which `others` exceeds `values`.

    This is a t interval on the logarithms. Censored samples use the Mann-Whitney interval instead, if they are large
    enough to have one (four seeds each). Each end takes the least favourable value for every censored run. Both
    methods estimate median(others) / median(values) if the logarithms are symmetric or differ only by a shift.

    Args:
        values: One value per seed, infinite if censored.
        others: The values to compare with.
        paired: Whether both samples have the same seeds in the same order.
        censored_at: For each sample, a value that its censored runs are known to exceed.
        resolution: For each sample, the maximum amount by which a value was rounded up.

    Returns:
        The lower and upper bound, which enclose the ratio of the sample medians. An undetermined bound is 0 or
        infinity. With a single seed, both bounds are undetermined.
    """
    sample, other = np.asarray(values, float), np.asarray(others, float)
    if min(len(sample), len(other)) < 2 or np.isnan(sample).any() or np.isnan(other).any():
        return 0.0, math.inf
    low = _lower_ratio_bound(other, sample, paired, censored_at[1], resolution[1])
    inverse = _lower_ratio_bound(sample, other, paired, censored_at[0], resolution[0])
    return low, max(low, 1 / inverse) if inverse else math.inf


def _lower_ratio_bound(
    numerator: FloatArray, denominator: FloatArray, paired: bool, censored_at: float, resolution: float
) -> float:
    """Return the one-sided 97.5% lower confidence bound of a ratio. The last two arguments describe the numerator."""
    observed = np.where(np.isinf(numerator), censored_at, numerator)
    earliest = np.maximum(observed - resolution, 0.0)
    censored = np.isinf(numerator).any() or np.isinf(denominator).any()
    if not denominator.all():  # an initial model met the target, and 0 has no logarithm
        return math.inf if earliest.all() and not denominator.any() else 0.0
    if censored and (rank := _mann_whitney_rank(len(numerator), len(denominator))) > 0:
        bound = float(np.sort(np.divide.outer(earliest, denominator), axis=None)[rank - 1])
    elif np.isinf(denominator).any() or not earliest.all():
        return 0.0
    else:
        log_num, log_denom = np.log(observed), np.log(denominator)
        sampling = _t_margin(log_num - log_denom) if paired else _t_margin(log_num, log_denom)
        # Similar runs are rounded alike, so this error does not shrink with the number of seeds.
        rounding = float(np.mean(log_num - np.log(earliest)))
        bound = math.exp(log_num.mean() - log_denom.mean() - math.hypot(sampling, rounding))
    return min(bound, float(statistics.median(observed) / statistics.median(denominator)))


def _t_margin(*samples: FloatArray) -> float:
    """Return the half-width of the t interval of a mean, or of the difference between two independent means.

    The degrees of freedom are taken from the smaller sample, which is conservative for any ratio of variances.
    """
    error = math.sqrt(sum(sample.var(ddof=1) / len(sample) for sample in samples))
    return float(scipy.special.stdtrit(min(map(len, samples)) - 1, 1 - TAIL)) * error


def _mann_whitney_rank(m: int, n: int) -> int:
    """Return the rank of the pairwise ratio that bounds the interval (normal approximation); below 1 if none does."""
    deviation = math.sqrt(m * n * (m + n + 1) / 12)
    return math.floor(m * n / 2 + float(scipy.special.ndtri(TAIL)) * deviation + 0.5)
