"""Intervals agree with SciPy for every number of seeds, and do not depend on the order or the unit of their inputs."""

import math
from dataclasses import replace
from itertools import product
from random import Random

import numpy as np
import pytest
from scipy import stats

from testbed.analysis.measures.algorithm_summary import EnergyUsage, compute_estimate
from testbed.analysis.measures.cost_ratios import TargetCosts, build_ratio_frame
from testbed.analysis.measures.inference import confidence_intervals, significance, speedup, ties
from testbed.analysis.measures.inference.sequential import SequentialTest
from testbed.spec.sections.seeds import StoppingRule
from tests.support import reference_statistics as reference
from tests.support.drawn_results import draw_experiment
from tests.support.drawn_summaries import build_case, list_cases

TEMPLATE = build_case(draw_experiment(0))[1].ranked[0]
SEQUENTIAL = SequentialTest(StoppingRule(), 3)


def make_row(times, **fields):
    """Return a row with these times to target, which are those of seeds 1, 2 and so on."""
    times = dict(enumerate(times, start=1))
    template = replace(TEMPLATE, censored={}, limit=120.0, sequential=None, resolution=0.0)
    return replace(template, times=times, time=compute_estimate(times.values()), num_seeds=len(times), **fields)


def draw_row(rng, count, test):
    """Draw a row that has its own limit and its own evaluation interval."""
    limit = rng.uniform(50, 120)
    times = [rng.lognormvariate(3.5, 0.4) for _ in range(count)]
    times = [time if time < limit else math.inf for time in times]
    return make_row(times, censored_at=limit, resolution=rng.uniform(0.1, 4), sequential=test)


@pytest.mark.parametrize("count", range(2, 13))
def test_t_intervals_equal_those_of_scipy(count):
    fast, slow = np.random.default_rng(count).lognormal([[0], [0.5]], 0.3, (2, count))
    expected = stats.ttest_rel(slow, fast).confidence_interval()
    assert confidence_intervals.compute_difference_interval(slow, fast, True) == pytest.approx(expected)
    expected = np.exp(stats.ttest_rel(np.log(slow), np.log(fast)).confidence_interval())
    assert significance.compute_speedup_interval(make_row(fast), make_row(slow)) == pytest.approx(expected)


@pytest.mark.parametrize("count", range(4, 13))
def test_interval_with_a_miss_inverts_the_exact_mann_whitney_test(count):
    """The normal approximation may be one rank more cautious, but never less."""
    fast, slow = np.random.default_rng(count).lognormal([[0], [0.5]], 0.3, (2, count))
    slow[slow.argmax()] = math.inf
    low, _ = confidence_intervals.compute_ratio_interval(fast, slow, True, censored_at=(0.0, 100.0))
    ratios = np.sort(np.divide.outer(slow, fast), axis=None)
    rank = np.searchsorted(ratios, low)
    for factor, is_rejected in ((low, True), (ratios[rank + 2], False)):
        test = stats.mannwhitneyu(slow, 0.999999 * factor * fast, alternative="greater", method="exact")
        assert (test.pvalue <= 0.025) == is_rejected


@pytest.mark.parametrize("test", [None, SEQUENTIAL], ids=["fixed", "auto"])
def test_each_end_of_a_speedup_uses_the_limit_and_the_interval_of_the_slower_side(test):
    def bound(slow, fast):
        arguments = slow.times, fast.times, slow.censored_at, slow.resolution
        return reference.bound_ratio_sequentially(*arguments, 3) if test else reference.bound_ratio(*arguments)

    rng = Random(0)
    for count, extra, _ in product(range(2, 13), (0, 1), range(4)):
        row, base = draw_row(rng, count, test), draw_row(rng, count + extra, test)
        if math.inf in (row.time.value, base.time.value):
            continue
        low, high = significance.compute_speedup_interval(row, base)
        factor = base.time.value / row.time.value
        assert (low, 1 / high) == pytest.approx((min(bound(base, row), factor), min(bound(row, base), 1 / factor)))

        mirrored_low, mirrored_high = significance.compute_speedup_interval(base, row)
        assert (1 / mirrored_high, mirrored_low) == pytest.approx((low, 1 / high))
        coarse_low, coarse_high = significance.compute_speedup_interval(replace(row, resolution=5.0), base)
        assert coarse_low == low and coarse_high >= high


def convert_row(row, factor):
    """Return a row with its times in another unit."""
    times = {seed: factor * time for seed, time in row.times.items()}
    scores = {name: replace(outcome, time=factor * outcome.time) for name, outcome in row.scores.items()}
    scalars = {name: factor * getattr(row, name) for name in ("limit", "censored_at", "resolution")}
    censored = {seed: factor * time for seed, time in row.censored.items()}
    time = replace(row.time, **{name: factor * value for name, value in vars(row.time).items()})
    return replace(row, times=times, time=time, censored=censored, scores=scores, **scalars)


def test_unit_of_time_changes_no_verdict():
    """A thousandth is not exact in binary, so rounding errors must not decide anything either."""
    for number, (answer, summary) in enumerate(list_cases()[:600]):
        if summary.has_target and not any(entry.censored for entry in answer.order):  # bounds are rounded
            rows = tuple(convert_row(row, 0.001) for row in summary.algorithms)
            converted = replace(summary, algorithms=rows, resolution=0.001 * summary.resolution)
            for name in ("verdict", "is_shown_tie", "is_settled"):
                assert getattr(converted, name) == getattr(summary, name), (number, name)
            assert len(converted.unresolved) == len(summary.unresolved), number
            for row, entry in zip(rows, answer.order, strict=True):
                assert ties.is_at_first_evaluation(row) == (entry.time < 2 * answer.interval), number


@pytest.mark.parametrize("factor", [0.001, 1, 1000])
def test_lead_that_only_the_interval_hides_needs_evaluations_in_any_unit(factor):
    """One seed differs by two evaluations, and the others by one."""
    rows = make_row([20] * 6, resolution=5.0), make_row([25] * 5 + [30], resolution=5.0)
    assert ties.needs_evaluations(*(convert_row(row, factor) for row in rows))


@pytest.mark.parametrize("rivals", [2, 5])
def test_sign_sequence_for_every_number_of_seeds(rivals):
    """A miss of the faster side rules out the t sequence, so only the signs give a bound."""
    test = SequentialTest(StoppingRule(), rivals)
    for count in (*range(2, 61), 200):
        fast = dict.fromkeys(range(count), 1.0) | {0: math.inf}
        slow = {seed: 2.0 + seed for seed in range(count)}
        expected = reference.bound_ratio_sequentially(slow, fast, 0.0, 0.0, rivals)
        assert test.compute_lower_bound(fast, slow) == pytest.approx(expected), count
    assert expected > 2


@pytest.mark.parametrize(
    ("values", "others"),
    [([1.0], [2.0, 3.0]), ([1.0, 1.1, math.nan], [2.0, 2.1, 2.2]), ([0.0, 0.0], [0.5, 9.0]), ([0.0, 1.0], [8.0, 9.0])],
    ids=["one seed", "one unknown value", "within one evaluation of zero", "one zero"],
)
def test_one_doubtful_seed_leaves_a_ratio_undetermined(values, others):
    for pair in ((values, others), (others, values)):
        assert confidence_intervals.compute_ratio_interval(*pair, False, resolution=(1.0, 1.0)) == (0, math.inf)


@pytest.mark.parametrize("rate", [0.01, 3e6])
def test_amounts_that_grow_evenly_with_time_have_its_ratio_and_interval(rate):
    """Both algorithms use the same number of bytes and joules per second."""
    rows = {"fast": make_row([20, 22, 27], resolution=1.0), "slow": make_row([41, 50, 46], resolution=4.0)}
    expected = significance.compute_speedup(rows["fast"], rows["slow"])
    costs, energy = {}, {}
    for label, row in rows.items():
        amounts = {seed: rate * time for seed, time in row.times.items()}
        median = compute_estimate(amounts.values())
        costs[label] = TargetCosts(row, {"bytes": median, "time": row.time}, {"bytes": amounts, "time": row.times})
        energy[label] = EnergyUsage(median, amounts, 0.0, rate * row.resolution)
    ratios = build_ratio_frame(costs, "slow", 0.8).iloc[0]
    assert list(ratios[["factor", "factor_low", "factor_high"]]) == pytest.approx([46 / 22, *expected.interval])
    ratio = significance.compute_energy_ratio(energy["fast"], energy["slow"])
    assert (ratio.factor, *ratio.interval) == pytest.approx((46 / 22, *expected.interval))


def test_speedup_per_epoch_is_that_of_exact_times():
    fast, slow = (make_row(times) for times in ([20, 22, 27], [41, 50, 46]))
    expected = significance.compute_speedup(fast, slow)
    fast, slow = (replace(row, epoch=row.time, epoch_times=row.times, resolution=5.0) for row in (fast, slow))
    assert significance.compute_epoch_speedup(fast, slow) == expected
    assert significance.compute_epoch_speedup(replace(fast, epoch=None), slow) is None
    assert significance.compute_epoch_speedup(fast, replace(slow, epoch=None)) is None


@pytest.mark.parametrize(
    ("time", "amount", "expected"),
    [(0.5, 3.0, 12.0), (0.0, 3.0, 0.0), (math.inf, 3.0, 0.0), (0.5, math.inf, 0.0), (0.5, math.nan, 0.0)],
)
def test_resolution_of_an_amount(time, amount, expected):
    assert speedup.scale_resolution(2.0, time, amount) == expected


@pytest.mark.parametrize(
    ("time", "expected"), [(0.0, 0.0), (0.012399, 0.0123), (0.9999, 0.999), (99.99, 99.9), (12345.9, 12345)]
)
def test_lower_bound_is_rounded_down(time, expected):
    assert speedup.round_time_bound(time) == expected
    assert speedup.round_time_bound(math.inf) == math.inf


@pytest.mark.parametrize(("bound", "expected"), [(">", 1.23), ("<", 1.24)])
def test_rounded_speedup_is_still_a_bound(bound, expected):
    assert speedup.Speedup(1.235, bound).rounded == expected


@pytest.mark.parametrize("test", [None, SEQUENTIAL], ids=["fixed", "auto"])
def test_initial_model_that_meets_the_target(test):
    at_once, also, later = (make_row([time] * 8, resolution=0.1, sequential=test) for time in (0.0, 0.0, 0.5))
    assert significance.compute_speedup(at_once, also).factor == 1
    assert significance.compute_speedup(at_once, later).factor == math.inf
    assert significance.compute_speedup(later, at_once).factor == 0
    assert significance.is_significantly_faster(at_once, later, 0.1)
    assert not significance.is_significantly_faster(at_once, also, 0.1)
    assert not significance.is_significantly_faster(later, at_once, 0.1)
    assert not (
        ties.is_coarse(at_once) or ties.is_at_first_evaluation(at_once) or ties.needs_evaluations(at_once, also)
    )
    if test:
        assert significance.get_tie_margin(at_once, also) == 0.1
    else:
        assert significance.compute_speedup_interval(at_once, also) == (0, math.inf)


def test_coarser_of_two_intervals_limits_a_tie():
    fine, coarse = (make_row([20.0] * 4, resolution=interval, sequential=SEQUENTIAL) for interval in (1.0, 5.0))
    for pair in ((fine, coarse), (coarse, fine)):
        assert significance.get_tie_margin(*pair) == 5 / 20
        assert ties.needs_evaluations(*pair)
    assert not ties.needs_evaluations(fine, fine)


@pytest.mark.parametrize(
    ("count", "time", "expected"), [(3, 22.0, True), (3, 22.01, False), (2, 20.5, False), (1, 20.5, False)]
)
def test_times_are_close_up_to_the_margin_with_three_seeds(count, time, expected):
    rows = make_row([20.0] * count), make_row([time] * count)
    assert ties.are_close(*rows) == ties.are_close(*reversed(rows)) == expected


def test_more_evaluations_do_not_help_against_a_miss():
    first, rival = (make_row([time] * 3, resolution=10.0) for time in (20.0, math.inf))
    assert not ties.needs_evaluations(first, rival)
    assert not ties.needs_evaluations(rival, rival)


@pytest.mark.parametrize(("best", "expected"), [(10.0, False), (11.0, True)])
def test_single_seed_is_faster_only_than_a_whole_range(best, expected):
    assert significance.is_significantly_faster(make_row([10.0]), make_row([best, 20.0, 30.0]), 1.0) == expected
