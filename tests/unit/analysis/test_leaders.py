"""Among many algorithms: who is first or may be as fast, and who is never far behind."""

from __future__ import annotations

import math
from dataclasses import astuple, replace

import pytest

from testbed.analysis.measures.minimax import safest
from testbed.analysis.measures.summary import AlgorithmSummary, Spread, Summary
from testbed.analysis.measures.sweep import Swept, leaders, winner
from testbed.analysis.text.leaders import lead_in_words
from testbed.analysis.text.sweep import verdict
from testbed.spec.metric import ACCURACY

NEVER = Spread(math.inf, math.inf, math.inf)


def race(**times: float | Spread) -> Summary:
    """A comparison with three seeds each, whose models are evaluated every second."""
    found = {label: time if isinstance(time, Spread) else Spread(time, time, time) for label, time in times.items()}
    ranked = [
        AlgorithmSummary(label, 3, 3 * (time.low < math.inf), time, {}, None, None, None, None, None, None, None, None)
        for label, time in sorted(found.items(), key=lambda item: item[1].middle)
    ]
    ranked = [replace(one, times=dict(enumerate(astuple(one.time))), censored_at=60.0) for one in ranked]
    return Summary("x", ACCURACY, 0.8, 60.0, 1.0, "", tuple(ranked), (), (), 3 * len(ranked))


@pytest.mark.parametrize(
    ("races", "choice"),
    [
        ([race(a=10, b=15), race(b=10, a=40)], ("b", 1.5)),  # a is four times behind once
        ([race(a=10, b=15), race(b=10, c=20)], ("b", 1.5)),  # who is not there may be slow
        ([race(a=10, b=15), race(c=10, b=NEVER)], None),
    ],
)
def test_the_safest_choice_is_the_one_with_the_best_worst_case(races, choice) -> None:
    assert safest(races) == choice


def test_missing_the_target_twice_does_not_prove_an_algorithm_slower() -> None:
    """Two of three seeds of `b` never arrive, though the third is the fastest run of all."""
    seldom = Spread(math.inf, 5.0, math.inf)
    assert [one.algorithm for one in leaders(race(a=Spread(10, 9, 12), b=seldom, c=NEVER))] == ["a", "b"]


def test_disjoint_ranges_alone_do_not_make_a_winner() -> None:
    """Ratios 1.44, 1.4 and 2.5 give t = 2.9, below the 4.3 that three seeds need."""
    assert winner(race(a=Spread(10, 9, 12), b=Spread(14, 13, 30))) == ""


def test_who_ended_before_the_first_arrived_may_be_as_fast() -> None:
    """`b` had 9 s, in which nobody arrives, and `c` had 60."""
    found = race(a=10, b=NEVER, c=NEVER)
    first, *others = found.algorithms
    others = [replace(one, limit=9.0 if one.algorithm == "b" else 60.0) for one in others]
    assert [one.algorithm for one in leaders(replace(found, algorithms=(first, *others)))] == ["a", "b"]


def test_nobody_has_won_while_a_rival_has_yet_to_run() -> None:
    assert winner(race(a=10, b=20)) == "a"
    assert winner(replace(race(a=10, b=20), unfinished=("c",))) == ""


def test_a_lead_over_an_algorithm_has_no_factor_where_initial_models_reach_the_target() -> None:
    assert lead_in_words(race(a=10, b=15)) == "1.5x ahead of b"
    assert lead_in_words(race(a=0, b=15)) == "ahead of b"
    assert lead_in_words(race(a=0, b=0)) == "or b"


def test_of_many_algorithms_the_verdict_names_those_that_are_often_ahead() -> None:
    slow = {f"s{number}": 100.0 for number in range(10)}
    parts = [race(a=10, b=10.5, **slow), race(b=10, a=20, **slow), race(b=10, a=20, **slow)]
    swept = Swept("x", tuple(({"rate": str(number)}, one) for number, one in enumerate(parts)))
    assert (
        verdict(swept)
        == "b reaches 80 % first, or may be as fast, in 3 of 3 combinations, a in 1. 2 have a clear winner."
    )
