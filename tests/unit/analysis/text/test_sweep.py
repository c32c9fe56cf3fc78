"""Tests for the selection of winners, statistical ties and the minimax algorithm."""

import math
from dataclasses import astuple, replace

import pytest
from matplotlib.figure import Figure

from testbed.analysis.figures.sweeps.winners import draw_winners
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.summary import Summary, find_leaders
from testbed.analysis.sweep import SweepSummary, find_winner
from testbed.analysis.text.sweep import describe_lead, format_sweep_headline, format_sweep_rows, format_sweep_title
from testbed.record.caveat import PARTIAL, Caveat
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


def make_partial_sweep(*parts: Summary) -> SweepSummary:
    configs = tuple(({"rate": str(index)}, part) for index, part in enumerate(parts))
    return SweepSummary("x", configs, own_caveats=(Caveat(PARTIAL, "note", "Partial result"),))


@pytest.mark.parametrize(
    ("times", "expected"),
    [
        ([{"a": 10}, {"a": 10}, {"a": 20, "b": 10}], "b reaches 80% first in the only configuration compared. In 2"),
        (
            [{"a": 10, "b": 20}, {"a": 10, "b": 20, "c": 5}],
            "c reaches 80% first in the only configuration compared. In 1",
        ),
    ],
)
def test_algorithm_does_not_win_where_a_rival_is_missing(times, expected) -> None:
    headline = format_sweep_headline(make_partial_sweep(*(make_summary(**item) for item in times)))
    assert headline.startswith(f"Partial result. {expected} other") and headline.endswith("algorithms have finished.")


def test_first_algorithm_of_a_sweep_has_no_lead() -> None:
    reached, missed = (replace(make_summary(a=time), unfinished=("b",)) for time in (10, CENSORED))
    sweep = make_partial_sweep(reached, reached, missed)
    assert format_sweep_headline(sweep) == (
        "Partial result. a reaches 80% in 2 of the 3 configurations compared; in 1 more, no algorithm reaches it. "
        "b cannot be compared yet."
    )
    assert sweep.to_frame()["verdict"].tolist() == ["no rival yet", "no rival yet", ""]
    assert describe_lead(reached) == "no rival yet"
    assert format_sweep_rows(make_partial_sweep(reached, make_summary(a=20, b=10)))[1][3] == "a (no rival yet)"


@pytest.mark.parametrize("times", [{"c": 10}, {"c": 10, "d": 20}])
def test_finalist_does_not_win_before_its_own_rivals_have_run(times) -> None:
    sweep = make_partial_sweep(make_summary(a=10, b=20), replace(make_summary(**times), unfinished=("e",)))
    assert format_sweep_headline(sweep) == (
        "Partial result. a reaches 80% first in the only configuration compared. "
        "In 1 other configuration, fewer algorithms have finished."
    )


def test_rival_that_has_run_nowhere_is_named() -> None:
    part = replace(make_summary(a=10, b=20), unfinished=("c",))
    assert format_sweep_headline(make_partial_sweep(part, part)) == (
        "Partial result. a reaches 80% first in 2 of the 2 configurations compared. "
        "The lead is uncertain in 2 configurations. c cannot be compared yet."
    )


@pytest.mark.parametrize(
    ("target", "expected"),
    [(0.8, "a reaches 80% in 2 of the 2 configurations compared"), (math.inf, "of a is 90.0% in 2 configurations")],
)
def test_control_is_no_rival(target, expected) -> None:
    summary = make_summary(a=10, local=50)
    first = replace(summary.algorithms[0], final=Estimate(0.9, 0.9, 0.9))
    control = replace(summary.algorithms[1], final=Estimate(0.5, 0.5, 0.5), is_control=True)
    part = replace(summary, target=target, algorithms=(first, control), unfinished=("b",))
    assert f"{expected}. b cannot be compared yet." in format_sweep_headline(make_partial_sweep(part, part))


def test_only_a_significant_lead_is_blue() -> None:
    clear = make_summary(a=10, b=20)
    rows = tuple(replace(row, num_seeds=1, num_reached=1, times={0: row.time.value}) for row in clear.algorithms)
    figure = Figure()
    draw_winners(figure, make_partial_sweep(clear, replace(clear, algorithms=rows), replace(clear, unfinished=("c",))))
    colours = [patch.get_facecolor() for patch in figure.axes[0].patches if patch.get_fill()]
    assert [blue > red for red, _, blue, _ in colours] == [True, False, False]


def test_configurations_may_have_different_algorithms() -> None:
    partial = make_partial_sweep(make_summary(a=10, b=20), make_summary(c=10, b=20))
    assert (
        format_sweep_title(partial)
        == "a reaches 80% first or among the first in 1 of the 2 configurations compared, c in 1"
    )
    complete = replace(make_partial_sweep(make_summary(a=10, b=20), make_summary(a=10, b=20, c=5)), own_caveats=())
    assert format_sweep_title(complete) == "a reaches 80% first in 1 of 2 configurations, c in 1"
