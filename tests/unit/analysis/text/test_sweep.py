"""Tests for the selection of winners, statistical ties and the minimax algorithm."""

import math
from dataclasses import astuple, replace

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.summary import Summary, find_leaders
from testbed.analysis.sweep import SweepSummary, find_winner
from testbed.analysis.text.sweep import describe_lead, format_sweep_headline, format_sweep_rows, format_sweep_title
from testbed.spec.metric import ACCURACY

CENSORED = Estimate(math.inf, math.inf, math.inf)


def make_summary(**times: float | Estimate) -> Summary:
    """Build a summary with three seeds per algorithm and a 1 s evaluation interval."""
    stats = {label: time if isinstance(time, Estimate) else Estimate(time, time, time) for label, time in times.items()}
    ranked = [
        AlgorithmSummary(
            label, 3, 3 if time.low < math.inf else 0, time, {}, None, None, None, None, None, None, None, None
        )
        for label, time in sorted(stats.items(), key=lambda item: item[1].value)
    ]
    ranked = [replace(result, times=dict(enumerate(astuple(result.time))), censored_at=60.0) for result in ranked]
    return Summary("x", ACCURACY, 0.8, 60.0, 1.0, "", tuple(ranked), (), (), 3 * len(ranked))


def test_two_censored_seeds_are_not_significant() -> None:
    """Two of three seeds of `b` miss the target, but the third is the fastest run overall."""
    mostly_censored = Estimate(math.inf, 5.0, math.inf)
    assert [
        result.algorithm for result in find_leaders(make_summary(a=Estimate(10, 9, 12), b=mostly_censored, c=CENSORED))
    ] == ["a", "b"]


def test_disjoint_ranges_are_not_sufficient_to_win() -> None:
    """Ratios 1.44, 1.4 and 2.5 give t = 2.9, below the 4.3 that three seeds need."""
    assert find_winner(make_summary(a=Estimate(10, 9, 12), b=Estimate(14, 13, 30))) == ""


def test_early_stop_counts_as_possible_tie() -> None:
    """The time limit of `b` (9 s) is below the best time to target, and that of `c` (60 s) is above it."""
    summary = make_summary(a=10, b=CENSORED, c=CENSORED)
    first, *others = summary.algorithms
    others = [replace(result, limit=9.0 if result.algorithm == "b" else 60.0) for result in others]
    assert [result.algorithm for result in find_leaders(replace(summary, algorithms=(first, *others)))] == ["a", "b"]


def test_no_winner_while_runs_are_pending() -> None:
    assert find_winner(make_summary(a=10, b=20)) == "a"
    assert find_winner(replace(make_summary(a=10, b=20), unfinished=("c",))) == ""


def test_omits_ratio_for_zero_time_to_target() -> None:
    assert describe_lead(make_summary(a=10, b=15)) == "1.5x ahead of b"
    assert describe_lead(make_summary(a=0, b=15)) == "ahead of b"
    assert describe_lead(make_summary(a=0, b=0)) == "or b"


def test_large_sweep_summary_lists_frequent_leaders() -> None:
    slow = {f"s{index}": 100.0 for index in range(10)}
    parts = [make_summary(a=10, b=10.5, **slow), make_summary(b=10, a=20, **slow), make_summary(b=10, a=20, **slow)]
    sweep = SweepSummary("x", tuple(({"rate": str(index)}, result) for index, result in enumerate(parts)))
    assert (
        format_sweep_headline(sweep)
        == "b reaches 80% first or among the first in 3 of 3 configurations, a in 1. 2 have a clear winner."
    )


def test_algorithm_without_a_rival_is_not_first() -> None:
    sweep = SweepSummary("x", (({"sites": "1"}, make_summary(a=10)), ({"sites": "2"}, make_summary(a=20))))
    assert format_sweep_headline(sweep) == "a reaches 80% in 2 of 2 configurations."


def test_algorithm_does_not_win_where_its_rival_has_yet_to_run() -> None:
    alone = replace(make_summary(a=10), unfinished=("b",))
    parts = [alone, alone, make_summary(a=20, b=10)]
    sweep = SweepSummary("x", tuple(({"rate": str(index)}, part) for index, part in enumerate(parts)))
    assert format_sweep_title(sweep) == "b reaches 80% first in 1 of 1 configuration"
    assert format_sweep_headline(sweep).endswith(". In 2 other configurations, only one algorithm has finished.")
    assert ["a (no rival yet)" in row for row in format_sweep_rows(sweep)] == [False, True, True, False]
    assert describe_lead(alone) == "no rival yet"

    assert format_sweep_headline(replace(sweep, configs=sweep.configs[:2])) == "a reaches 80% in 2 of 2 configurations."


def test_algorithm_does_not_win_where_its_rival_has_failed() -> None:
    def describe(*parts: Summary) -> str:
        return format_sweep_title(SweepSummary("x", tuple(({"rate": str(id(part))}, part) for part in parts)))

    alone = replace(make_summary(a=10), excluded=("seed 1: failed: out of memory",))
    assert describe(alone, make_summary(a=20, b=10)) == "b reaches 80% first in 1 of 1 configuration"
    assert describe(alone, make_summary(a=20)) == "a reaches 80% in 2 of 2 configurations"
