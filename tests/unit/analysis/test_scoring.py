"""Tests for the no-communication control, replica scoring modes and sustained target crossings."""

import math
import random
from dataclasses import replace

import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.styles import assign_styles
from testbed.analysis.measures.curves import compute_scores, compute_time_to_target
from testbed.record import load
from testbed.record.evaluations import Evaluations
from testbed.spec.horizon import Horizon
from testbed.spec.parsing.diagnostics import SpecError
from testbed.terminal.answer import format_answer
from testbed.terminal.console import render_blocks
from tests.support.cli import call_without_report
from tests.support.small_runs import make_small_run

EASY = {
    "network": {"preset": "star", "workers": 3, "links": {"bandwidth": "1 Mbit/s", "rtt": "200 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.2},
    "compute": {"step": "50 ms"},
    "algorithms": ["ssgd", "fedavg", {"use": "local", "label": "alone"}],
    "horizon": {"time": "12 s", "evaluate_every": "0.25 s", "target": "80%"},
    "engine": "sim",
}


def run(directory, **changes):
    return tb.run(tb.Experiment("easy", **EASY | changes), results=directory, progress=False)


def make_row(time, node, accuracy, distance=None):
    return {"time": time, "node": node, "version": time, "accuracy": accuracy, "distance": distance}


@pytest.mark.parametrize(("sustain", "expected"), [(1, 2), (2, 4), (3, 7), (4, None)])
def test_time_to_target_is_start_of_sustained_crossing(sustain, expected):
    scores = dict(enumerate([0.1, 0.8, 0.7, 0.9, 0.8, 0.7, 0.8, 0.9, 0.9], 1))
    steps = pd.DataFrame({"algorithm": "a", "seed": 1, "time": scores.keys(), "score": scores.values()})
    (result,) = compute_time_to_target(steps, 0.8, 10, sustain=sustain).itertuples()
    assert (result.reached, result.time) == (expected is not None, expected or 10)
    for seed in range(20):  # compute processes deliver evaluations in any order
        evaluations = Evaluations(make_small_run(horizon=Horizon(10, 1, 0.8, sustain=sustain)))
        for time in random.Random(seed).sample(list(scores), len(scores)):
            evaluations.add(make_row(time, "server", scores[time]) | {"by_worker": [(0, 0)] * 3})
        assert evaluations.target_reached == (expected is not None)


@pytest.mark.parametrize(("score", "expected"), [("consensus", [0.1, 0.9]), ("workers", [0.1, 0.5])])
def test_replicas_have_two_scores(score, expected):
    rows = [
        make_row(0, "w1", 0.1),
        make_row(1, "(mean)", 0.9, 1.0),
        make_row(1, "w1", 0.4, 1.0),
        make_row(1, "w2", 0.6, 1.0),
    ]
    assert list(compute_scores(pd.DataFrame(rows).assign(algorithm="a", seed=1), score=score)["score"]) == expected


@pytest.mark.slow
@pytest.mark.parametrize("workers", [pytest.param(1, marks=pytest.mark.draws), 2])
def test_control_without_rivals_is_a_problem_only_if_it_could_communicate(workers, tmp_path):
    results = run(tmp_path, network=EASY["network"] | {"workers": workers}, algorithms=["local"])
    assert results.summary["reached"].item() == 1
    caveats = Comparison(load(tmp_path / "easy")).caveats
    assert any(caveat.kind == "control" for caveat in caveats) == (workers > 1)


@pytest.mark.slow
def test_fastest_control_is_unranked_and_decides_the_verdict(tmp_path):
    results = run(tmp_path)
    summary = results.summary.set_index("algorithm")
    assert summary["time"].idxmin() == "alone"
    assert list(summary.index) == ["fedavg", "ssgd", "alone"]
    assert summary["faster"]["fedavg"] == summary["time"]["ssgd"] / summary["time"]["fedavg"]
    assert math.isnan(summary["faster"]["alone"])
    assert Comparison(results.records).frame.query("algorithm == 'alone'")["factor"].isna().all()
    assert results.answer.startswith("Reaching 80% needs") and "The best algorithm, FedAvg," in results.answer
    for text in (
        render_blocks(format_answer(Comparison(results.records), verbose=True)),
        (results.folder / "report.html").read_text(),
    ):
        assert "To compare algorithms, use a harder target" in text
        assert "(ranked)" in text
    final = results.metrics.query("algorithm == 'alone' and time == 12").set_index("node")["accuracy"]
    assert summary["final_consensus"]["alone"] == final["(mean)"]
    assert summary["final_workers"]["alone"] == pytest.approx(final[["w1", "w2", "w3"]].mean())

    finished = {path: path.stat().st_mtime_ns for path in tmp_path.rglob("DONE")}
    stricter = call_without_report(run, tmp_path, horizon=EASY["horizon"] | {"sustain": 48})
    assert list(stricter.summary["reached"]) == [0, 0, 0]
    assert finished == {path: path.stat().st_mtime_ns for path in tmp_path.rglob("DONE")}


@pytest.mark.exhaustive
def test_sweep_counts_combinations_solved_by_control(tmp_path):
    """A worker that holds four of ten classes cannot reach 80% alone."""
    matrix = {"workload.partition": {"iid": "iid", "non-iid": {"classes": 4}}}
    results = run(tmp_path, matrix=matrix, horizon=EASY["horizon"] | {"score": "workers"})
    assert "No algorithm is clearly faster than the control in 1 of 2 configurations" in results.answer
    assert "alone" not in results.answer


@pytest.mark.exhaustive
def test_control_only_experiment_has_no_winner(tmp_path):
    assert run(tmp_path, algorithms=["local"]).answer.startswith("Only the control has finished runs")


@pytest.mark.exhaustive
def test_control_does_not_count_as_finalist(tmp_path):
    results = run(tmp_path, tune={"lr": [0.1, 0.2], "finalists": 1})
    assert list(results.summary["algorithm"]) == ["fedavg", "alone"]


def test_control_is_grey_and_preserves_other_styles():
    styles = assign_styles(["a", "b", "c"], ["b"])
    colour = styles.pop("b").colour
    assert colour[1:3] == colour[3:5] == colour[5:7] != "00"
    assert styles == assign_styles(["a", "c"])


def test_custom_algorithm_named_local_is_not_control():
    assert not replace(make_small_run("local").algorithm, file="/study/local.py").is_control


def test_rejects_sustain_above_evaluation_count(tmp_path):
    with pytest.raises(SpecError, match=r"49 exceeds the number of evaluations \(48\); reduce it"):
        run(tmp_path, horizon=EASY["horizon"] | {"sustain": 49})
