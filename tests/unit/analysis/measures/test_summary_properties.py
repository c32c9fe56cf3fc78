"""What `Summary` decides besides the verdict, for each value of the settings on which that depends."""

import math
from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pandas as pd
import pytest

from testbed.analysis.measures.algorithm_summary import Estimate
from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.measures.summary import Verdict
from testbed.analysis.text.scores import format_score_table
from testbed.record.caveat import Caveat
from testbed.spec.horizon import AVERAGE, CONSENSUS, NO_TARGET, WORKERS
from testbed.spec.metric import STEP_TIME
from tests.support.drawn_results import DrawnExperiment, DrawnRun
from tests.support.drawn_summaries import build_case

REACHES = DrawnRun(((20.0, 0.8), (120.0, 0.9)))
MISSES = DrawnRun(((20.0, 0.5), (120.0, 0.7)))


def summarise(*changes, **runs):
    """Return the summary of two seeds of each label. `changes` has further fields for each row, best first."""
    runs = {label: {1: run, 2: run} for label, run in (runs or {"fedavg": REACHES, "ssgd": MISSES}).items()}
    _, summary = build_case(DrawnExperiment(runs, has_target=True, is_loss=False, interval=1.0))
    rows = [replace(row, **fields) for row, fields in zip(summary.algorithms, changes, strict=False)]
    return replace(summary, algorithms=(*rows, *summary.algorithms[len(rows) :]))


@pytest.mark.parametrize(("score", "has_target"), list(product([CONSENSUS, AVERAGE, WORKERS], [True, False])))
def test_score_table_marks_the_ranked_model(score, has_target):
    scores = {CONSENSUS: ScoreOutcome(20.0, 0.9), WORKERS: ScoreOutcome(40.0, 0.8)}
    summary = replace(summarise({"scores": scores}), score=score, target=0.75 if has_target else NO_TARGET)
    headings, cells = format_score_table(summary)
    ranked = [cell for heading, cell in zip(headings, cells, strict=True) if "(ranked)" in heading]
    assert ranked == (["40 s", "80.0%"] if score == WORKERS else ["20 s", "90.0%"])[not has_target :]
    assert summary.shows_own_models == (score == AVERAGE or (score == CONSENSUS and not has_target))
    assert not replace(summary, algorithms=summary.algorithms[1:]).shows_own_models


@pytest.mark.parametrize(
    ("score", "bound", "end_times", "expected"),
    [(CONSENSUS, 55.0, {}, 20), (WORKERS, 55.0, {}, 55), (WORKERS, None, {"fedavg": 30}, 20), (WORKERS, None, {}, 120)],
)
def test_bound_under_each_score(score, bound, end_times, expected):
    summary = summarise({"scores": dict.fromkeys((CONSENSUS, WORKERS), ScoreOutcome(math.inf, 0.5, bound))})
    assert replace(summary, end_times=end_times).get_score_bound(summary.algorithms[0], score) == expected


def test_curves_end_with_their_last_live_seed():
    stalls = {1: SimpleNamespace(time=7.0)}
    summary = summarise({"incidents": Incidents(2, stalls, divergences={2: 9.0})}, {"incidents": Incidents(2, stalls)})
    assert (summary.get_curve_end("fedavg"), summary.get_curve_end("ssgd"), summary.end_time) == (9, 120, 120)
    summary = replace(summary, end_times={"fedavg": 30.0, "ssgd": 50.0})
    assert (summary.get_curve_end("fedavg"), summary.get_curve_end("ssgd"), summary.end_time) == (9, 50, 50)

    rows = [("fedavg", 1, 0.1), ("fedavg", 1, 0.2), ("fedavg", 1, 0.3), ("fedavg", 2, 0.4), ("ssgd", 2, 0.5)]
    steps = pd.DataFrame(rows, columns=["algorithm", "seed", "score"])
    assert summary.get_stall_points(steps) == {"fedavg": [(7.0, 0.3)]}


@pytest.mark.parametrize("has_target", [True, False])
@pytest.mark.parametrize(
    ("traffic", "is_shown"),
    [
        ([(100, 100), (400, 200)], True),
        ([(400, 100), (100, 0)], True),
        ([(100, 100), (400, 240)], False),
        ([(100, 0), (400, 0)], False),
        ([(100, 100), (0, 0)], False),
        ([(100, None), (None, None)], False),
    ],
)
def test_traffic_between_sites_is_shown_if_its_shares_differ(has_target, traffic, is_shown):
    names = ("bytes_to_target", "bytes_between_sites") if has_target else ("total_bytes", "total_bytes_between_sites")
    summary = summarise(*(dict(zip(names, amounts, strict=True)) for amounts in traffic))
    assert replace(summary, target=0.75 if has_target else NO_TARGET).shows_site_traffic == is_shown


@pytest.mark.parametrize("kind", ["untuned", "few evaluations", "learning", "queue"])
def test_each_caveat_has_only_its_own_effect(kind):
    caveats = Caveat("order", "note", "text"), Caveat(kind, "warning", "text")
    summary = replace(summarise(), caveats=caveats)
    assert summary.is_untuned == (kind == "untuned")
    assert summary.shows_speedups == (kind != "few evaluations")
    assert (summary.verdict is Verdict.NOT_LEARNED) == (not summary.winners) == (kind == "learning")
    assert not replace(summary, target=NO_TARGET).shows_speedups


def test_control_wins_neither_a_timing_nor_if_nothing_was_learned():
    summary = summarise(fedavg=MISSES, local=REACHES)
    assert summary.winning_control
    assert not replace(summary, metric=STEP_TIME).winning_control
    assert not replace(summary, caveats=(Caveat("learning", "error", "text"),)).winning_control
    assert (summary.short_goal, replace(summary, metric=STEP_TIME).short_goal) == ("75%", "complete a step")


def test_faster_of_two_controls_decides():
    summary = summarise(fedavg=DrawnRun(((30.0, 0.8), (120.0, 0.9))), local=REACHES)
    slower = replace(summary.algorithms[1], algorithm="slower", time=Estimate(40.0, 40.0, 40.0))
    assert replace(summary, algorithms=(*summary.algorithms, slower)).winning_control.algorithm == "local"


def test_any_score_is_ahead_of_none():
    summary = replace(summarise({}, {"final": None, "finals": {}}), target=NO_TARGET)
    assert summary.is_ahead(*summary.algorithms)
    assert not summary.is_ahead(*reversed(summary.algorithms))
