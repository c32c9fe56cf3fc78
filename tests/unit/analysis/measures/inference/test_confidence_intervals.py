"""Coverage of the confidence intervals, measured on seeded synthetic experiments with a known speedup."""

import math

import numpy as np
import pytest
from scipy import stats

from testbed.analysis.measures.algorithm_summary import describe_interval
from testbed.analysis.measures.inference.confidence_intervals import compute_interval, compute_ratio_interval, mean
from tests.support.marks import mark_exhaustive

TRIALS = 600
MIN_COVERAGE = 0.95 - 3 * math.sqrt(0.95 * 0.05 / TRIALS)
"""The nominal level less three standard errors of the measurement."""
PAIRINGS = ("shared noise", "independent noise", "different seeds")
NOISE = {
    "lognormal": stats.lognorm(0.15),
    "normal": stats.norm(1, 0.1),
    "uniform": stats.uniform(0.7, 0.6),
    "skewed": stats.expon(1, 0.3),
    "heavy-tailed": stats.fisk(8),
    "nearly constant": stats.lognorm(0.005),
}
CONDITIONS = {
    "exact": (math.inf, 0.0),
    "quantised": (math.inf, 5.0),
    "some censored": (70.0, 0.0),
    "half censored, quantised": (62.0, 2.0),
    "both censored": (45.0, 0.0),
}
"""The horizon and the evaluation interval. The median times are 41 s and 61.5 s."""


def sample_intervals(seeds: int, pairing: str, noise: str, condition: str, speedup: float = 1.5) -> np.ndarray:
    """Return the lower and the upper ends of the speedup's interval in `TRIALS` experiments."""
    horizon, step = CONDITIONS[condition]
    draws = NOISE[noise].rvs((3, TRIALS, seeds), random_state=np.random.default_rng(seeds)) / NOISE[noise].median()
    times = 41 * np.array([draws[0], speedup * draws[1]]) * (draws[2] if pairing == "shared noise" else 1)
    times = np.ceil(times / step) * step if step else times
    times[times > horizon] = math.inf
    paired = pairing != "different seeds"
    ends = [
        compute_ratio_interval(values, others, paired, censored_at=(horizon, horizon), resolution=(step, step))
        for values, others in zip(*times, strict=True)
    ]
    return np.array(ends).T


@pytest.mark.parametrize("pairing", mark_exhaustive(PAIRINGS, keep={"shared noise"}))
@pytest.mark.parametrize("seeds", mark_exhaustive([3, 5, 10], keep={3}))
@pytest.mark.slow
def test_speedup_interval_has_nominal_coverage(seeds: int, pairing: str) -> None:
    coverage = {}
    for noise in NOISE:
        for condition in CONDITIONS:
            low, high = sample_intervals(seeds, pairing, noise, condition)
            coverage[noise, condition] = np.mean((low <= 1.5) & (high >= 1.5))
    assert min(coverage.values()) >= MIN_COVERAGE, coverage
    assert np.mean(list(coverage.values())) >= 0.95


@pytest.mark.parametrize("condition", ["exact", "quantised", "some censored"])
def test_power_and_false_positive_rate_with_three_seeds(condition: str) -> None:
    low, _ = sample_intervals(3, "independent noise", "normal", condition, speedup=2.0)
    assert np.mean(low > 1) > 0.9
    low, high = sample_intervals(3, "independent noise", "normal", condition, speedup=1.0)
    assert np.mean((low > 1) | (high < 1)) <= 1 - MIN_COVERAGE


@pytest.mark.parametrize("seeds", [2, 3])
def test_missed_targets_do_not_raise_the_false_positive_rate(seeds: int) -> None:
    low, high = sample_intervals(seeds, "independent noise", "lognormal", "both censored", speedup=1.0)
    assert np.mean((low > 1) | (high < 1)) <= 1 - MIN_COVERAGE


@pytest.mark.parametrize("seeds", [3, 5, 6, 10])
def test_median_interval_has_nominal_coverage_or_is_called_a_range(seeds: int) -> None:
    for noise in NOISE.values():
        samples = noise.rvs((TRIALS, seeds), random_state=np.random.default_rng(0))
        samples[samples > noise.ppf(0.7)] = math.inf
        low, high = np.array([compute_interval(sample) for sample in samples]).T
        if "95" in describe_interval(seeds):
            assert np.mean((low <= noise.median()) & (noise.median() <= high)) >= MIN_COVERAGE
        else:
            assert (low == samples.min(axis=1)).all() and (high == samples.max(axis=1)).all()


def test_t_intervals_match_scipy() -> None:
    values, others = [22.0, 20.0, 24.0], [55.0, 50.0, 66.0]
    expected = np.exp(stats.ttest_rel(np.log(others), np.log(values)).confidence_interval())
    assert compute_ratio_interval(values, others, paired=True) == pytest.approx(tuple(expected))
    assert compute_interval(values + others, mean) == pytest.approx(
        stats.ttest_1samp(values + others, 0).confidence_interval()
    )


def test_identical_quantised_times_leave_the_rounding_error() -> None:
    """The crossings lie in (8, 10] and (18, 20]."""
    assert compute_ratio_interval([10.0] * 3, [20.0] * 3, True, resolution=(2, 2)) == pytest.approx((18 / 10, 20 / 8))


def test_censored_interval_uses_the_tabulated_mann_whitney_rank() -> None:
    """The critical U for five against five is 2, so the bound is the third smallest of the 25 ratios."""
    values, others = [10.0, 11.0, 12.0, 13.0, 14.0], [24.0, 40.0, 50.0, 60.0, math.inf]
    assert compute_ratio_interval(values, others, True, censored_at=(70, 70)) == (24 / 12, math.inf)


def test_single_seed_gives_no_interval() -> None:
    assert compute_ratio_interval([10.0], [20.0], paired=True) == (0.0, math.inf)
