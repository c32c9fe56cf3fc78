"""The intervals of the manual, computed from SciPy's distributions and without the testbed's code."""

import math
from collections.abc import Mapping, Sequence
from functools import cache
from statistics import fmean, median

from scipy import integrate, optimize, stats

TAIL = 0.025
BySeed = Mapping[int, float]


@cache
def _get_t_quantile(count: int) -> float:
    return stats.t.isf(TAIL, count - 1)


def _compute_error(values: Sequence[float]) -> float:
    """Return the standard error of the mean."""
    mean = fmean(values)
    return math.sqrt(sum((value - mean) ** 2 for value in values) / (len(values) - 1) / len(values))


@cache
def _count_excluded(count: int) -> int:
    """Return the number of values at each end that the sign test's interval of the median excludes."""
    return max(number for number in range(count) if stats.binom.cdf(number, count, 0.5) <= TAIL)


def estimate_median(values: Sequence[float]) -> tuple[float, float, float]:
    """Return the median, with the range of up to five values or else its confidence interval."""
    ordered = sorted(values)
    excluded = _count_excluded(len(values)) if len(values) > 5 else 0
    return median(ordered), ordered[excluded], ordered[-1 - excluded]


def estimate_mean(values: Sequence[float]) -> tuple[float, float, float]:
    """Return the mean, with the range of up to five values or else its confidence interval."""
    mean = fmean(values)
    if len(values) <= 5 or math.isinf(mean):
        return mean, min(values), max(values)
    margin = _get_t_quantile(len(values)) * _compute_error(values)
    return mean, mean - margin, mean + margin


def estimate_difference(values: BySeed, others: BySeed) -> tuple[float, float]:
    """Return the difference of two means and the half-width of its t interval, which pairs equal seeds."""
    difference = fmean(values.values()) - fmean(others.values())
    count = min(len(values), len(others))
    if count < 2 or not math.isfinite(difference):
        return difference, math.inf
    if values.keys() == others.keys():
        error = _compute_error([values[seed] - others[seed] for seed in values])
    else:
        error = math.hypot(_compute_error(list(values.values())), _compute_error(list(others.values())))
    return difference, _get_t_quantile(count) * error


@cache
def count_rejected_pairs(m: int, n: int) -> int:
    """Return the number of values of Mann and Whitney's U that the normal approximation rejects at the lower end."""
    null = stats.norm(m * n / 2, math.sqrt(m * n * (m + n + 1) / 12))
    return int((null.cdf([u + 0.5 for u in range(m * n)]) <= TAIL).sum())


def bound_ratio(slow: BySeed, fast: BySeed, censored_at: float, resolution: float) -> float:
    """Return the lower end of the interval of `slow / fast` for fixed seeds. The last arguments describe `slow`."""
    known = {seed: censored_at if math.isinf(value) else value for seed, value in slow.items()}
    earliest = {seed: max(0.0, value - resolution) for seed, value in known.items()}
    has_miss = math.inf in (*slow.values(), *fast.values())
    if has_miss and (rank := count_rejected_pairs(len(slow), len(fast))):
        bound = sorted(value / other for value in earliest.values() for other in fast.values())[rank - 1]
    elif math.inf in fast.values() or 0 in earliest.values():
        return 0.0
    else:
        difference, margin = estimate_difference(_take_logarithms(known), _take_logarithms(fast))
        rounding = fmean(math.log(known[seed] / earliest[seed]) for seed in known)
        bound = math.exp(difference - math.hypot(margin, rounding))
    return min(bound, median(known.values()) / median(fast.values()))


def _take_logarithms(values: BySeed) -> dict[int, float]:
    return {seed: math.log(max(value, 1e-12)) for seed, value in values.items()}


@cache
def _find_critical_t(count: int, alpha: float) -> float:
    """Return the t statistic whose Bayes factor is 1 / (2 alpha), if effect sizes have a standard deviation of 2."""
    scale = math.sqrt(1 + 4 * count)

    def compute_excess(t: float) -> float:
        return stats.t.logpdf(t, count - 1, scale=scale) - stats.t.logpdf(t, count - 1) + math.log(2 * alpha)

    if count < 2 or compute_excess(1e6) < 0:
        return math.inf
    return optimize.brentq(compute_excess, 0, 1e6)


@cache
def _count_tolerated_losses(count: int, alpha: float) -> int:
    """Return the most losses with which the signs still establish a lead, or -1 if they never do."""
    for losses in range(count + 1):
        # With p = sin(angle)^2, the prior is uniform in the angle.
        def compute_ratio(angle: float, losses: int = losses) -> float:
            return (2 * math.sin(angle) ** 2) ** (count - losses) * (2 * math.cos(angle) ** 2) ** losses

        if integrate.quad(compute_ratio, math.pi / 4, math.pi / 2)[0] / (math.pi / 4) < 1 / alpha:
            break
    return losses - 1


def bound_ratio_sequentially(slow: BySeed, fast: BySeed, censored_at: float, resolution: float, rivals: int) -> float:
    """Return `bound_ratio` under `seeds: auto`, for an experiment with a number of `rivals`."""
    seeds = [seed for seed in slow if seed in fast and (slow[seed], fast[seed]) != (math.inf, math.inf)]
    if not seeds:
        return 0.0
    known = _take_logarithms({seed: censored_at if math.isinf(slow[seed]) else slow[seed] for seed in seeds})
    earliest = _take_logarithms({seed: round(math.exp(known[seed]) - resolution, 9) for seed in seeds})
    own = _take_logarithms(fast)
    alpha = TAIL / max(rivals, 2)
    bounds = [-math.inf]
    if (losses := _count_tolerated_losses(len(seeds), alpha)) >= 0:
        bounds.append(sorted(earliest[seed] - own[seed] for seed in seeds)[losses])
    differences = [known[seed] - own[seed] for seed in seeds]
    critical = _find_critical_t(len(seeds), alpha)
    if math.isfinite(critical + sum(differences)):
        rounding = fmean(known[seed] - earliest[seed] for seed in seeds)
        bounds.append(fmean(differences) - math.hypot(critical * _compute_error(differences), rounding))
    return math.exp(max(bounds))
