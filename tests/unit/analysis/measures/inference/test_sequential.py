"""Tests for the sequential test of `seeds: auto` and its choice of contenders."""

import math
import runpy
from typing import Any

import numpy as np
import pytest
from scipy import integrate, stats

from testbed.analysis.measures.inference.contenders import choose_seed_counts
from testbed.analysis.measures.inference.sequential import SequentialTest
from testbed.analysis.measures.summary import Summary, Verdict
from testbed.analysis.text.headline import format_headline
from tests.support.orphans import ROOT

BENCHMARK = runpy.run_path(str(ROOT / "benchmarks" / "sequential.py"))
RULE = BENCHMARK["RULE"]
SCENARIOS = BENCHMARK["SCENARIOS"]
measure = BENCHMARK["measure"]
run_experiment = BENCHMARK["run_experiment"]
summarise_times = BENCHMARK["summarise_times"]
EXACT = SCENARIOS["log-normal"]
PAIR = SequentialTest(RULE, 2)


def compute_bound(times: list[float], others: list[float], test: SequentialTest = PAIR) -> float:
    return test.compute_lower_bound(dict(enumerate(times)), dict(enumerate(others)), censored_at=900)


def settle(*patterns: list[float], scenario: Any = EXACT) -> Summary:
    """Run an experiment in which each algorithm's times repeat a pattern."""
    return run_experiment(np.array([np.resize(pattern, RULE.max_seeds) for pattern in patterns], float), scenario)


def count_seeds(summary: Summary) -> dict[str, int]:
    return {row.algorithm: row.num_seeds for row in summary.ranked}


@pytest.mark.parametrize("num_algorithms", [2, 5])
def test_bayes_factor_at_the_bound_is_the_inverse_of_the_error_rate(num_algorithms: int) -> None:
    """The factor is integrated numerically here: a noncentral t density, averaged over effect sizes of variance 4."""
    ratios = [2.0, 2.3, 1.9, 2.1, 2.4, 2.2]
    bound = compute_bound([1.0] * 6, ratios, SequentialTest(RULE, num_algorithms))
    t = stats.ttest_1samp(np.log(ratios), math.log(bound)).statistic
    effects = np.linspace(-8, 12, 401)
    density = integrate.trapezoid(stats.nct.pdf(t, 5, effects * 6**0.5) * stats.norm.pdf(effects, 0, 2), effects)
    assert density / stats.t.pdf(t, 5) == pytest.approx(num_algorithms / 0.05, rel=1e-3)


@pytest.mark.parametrize("last", [215, 880, 1e6, math.inf])
def test_eight_wins_establish_a_lead_however_slow_the_rival_is(last: float) -> None:
    """The ratio of n wins is about 2^(n + 1) / sqrt(pi n): 54 for seven and 101 for eight, against the threshold 80."""
    assert compute_bound([100] * 8, [200] * 7 + [last]) >= 2 - 1e-9
    assert compute_bound([100] * 7, [200] * 6 + [1e6]) < 1


def test_missed_targets_take_their_least_favourable_value() -> None:
    assert compute_bound([100] * 4, [math.inf] * 4) == pytest.approx(9)
    assert compute_bound([100] * 4 + [math.inf], [math.inf] * 5) == pytest.approx(9)
    assert compute_bound([100] * 4 + [math.inf], [800] * 5) == 0
    assert compute_bound([math.inf] * 9, [math.inf] * 9) == 0


def test_only_contenders_get_more_seeds() -> None:
    summary = settle([100, 101], [95, 140, 150], [1000, 1010])
    counts = count_seeds(summary)
    assert counts["0"] == counts["1"] > 8 and counts["2"] == 4


def test_new_leader_must_beat_an_eliminated_algorithm_itself() -> None:
    test = SequentialTest(RULE, 3)
    samples = {"new": [50, 150, 60, 70, 55, 65], "old": [100] * 6, "eliminated": [120] * 4}
    rows = [summarise_times(label, times, EXACT, test) for label, times in samples.items()]
    assert choose_seed_counts(rows, 0, {}) == {"new": 7, "old": 7, "eliminated": 5}
    assert choose_seed_counts(rows, 0, {"old": 6, "eliminated": 4}) == {}


@pytest.mark.parametrize(
    ("patterns", "scenario", "verdict", "ending"),
    [
        ([[100], [200]], EXACT, Verdict.SIGNIFICANT, "is statistically significant (sequential test, 4 seeds)."),
        ([[100], [100]], EXACT, Verdict.TIE, "They differ by at most 10% (sequential test, 4 seeds)."),
        ([[0], [0]], EXACT, Verdict.TIE, "They differ by at most 10% (sequential test, 4 seeds)."),
        (
            [[20], [30]],
            SCENARIOS["discretised"],
            Verdict.TIE,
            "evaluation interval, 10 s, is too long to tell them apart.",
        ),
        ([[50, 150], [160, 60]], EXACT, Verdict.UNCERTAIN, "The lead is uncertain after 30 seeds, the maximum."),
        ([[110], [math.inf]], SCENARIOS["censored"], Verdict.SIGNIFICANT, "(sequential test, 4 seeds)."),
        ([[math.inf], [math.inf]], SCENARIOS["censored"], Verdict.MISSED, "within 113 s."),
    ],
)
def test_states_the_verdict(patterns: list[list[float]], scenario: Any, verdict: Verdict, ending: str) -> None:
    summary = settle(*patterns, scenario=scenario)
    assert summary.verdict is verdict and format_headline(summary).endswith(ending)


@pytest.mark.parametrize("name", SCENARIOS)
def test_equal_algorithms_rarely_have_a_winner(name: str) -> None:
    """`benchmarks/sequential.py` measures each case separately, and more precisely."""
    cases = [([1, 1], 40), ([1] * 5, 10)]
    winners = [
        measure(SCENARIOS[name], factors, paired, count, seed=1 + paired).winner * count
        for factors, count in cases
        for paired in (True, False)
    ]
    assert sum(winners) <= 5  # of 100


def test_finds_a_clear_lead_with_few_seeds() -> None:
    rates = measure(EXACT, [0.5, 1, 1], paired=False, num_experiments=30)
    assert rates.first_wins == 1 and rates.num_seeds < 8
