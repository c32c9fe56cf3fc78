"""Every output marks a doubtful final score, and offers only what works without a target."""

import json
import math
import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from testbed.analysis.bottleneck.bottleneck import Bottleneck
from testbed.analysis.checks.learning import check_task
from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.metric_axis import describe_off_scale
from testbed.analysis.measures.curves import replace_target
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.report.tables import build_result_table
from testbed.analysis.text.explanation import describe_bottleneck
from testbed.analysis.text.scores import format_score_table
from testbed.record import load_results
from testbed.spec.horizon import CONSENSUS, NO_TARGET, WORKERS
from testbed.terminal import comparison_table
from testbed.tools.dashboard import compare
from tests.support.drawn_results import DrawnExperiment, DrawnRun
from tests.support.drawn_summaries import build_case
from tests.support.result_factory import FakeRun, make_run_spec

SOUND = DrawnRun(((10.0, 0.25), (120.0, 0.5)))
DIVERGED = DrawnRun(((10.0, 0.25), (120.0, 0.125)), has_diverged=True)


def list_table_rows(summary):
    """Return the text of the last algorithm's row in the report, the verbose terminal and the dashboard."""
    row = summary.algorithms[-1]
    entry = SimpleNamespace(name="demo", data=SimpleNamespace(summary=summary))
    return [
        " ".join(cell.text for cell in build_result_table(summary).rows[-1]),
        " ".join(cell.plain for cell in comparison_table._format_row(row, summary)),
        " ".join(cell.text for cell in compare.build_table([entry, entry]).rows[-1]),
    ]


@pytest.mark.parametrize("has_target", [True, False])
def test_every_table_marks_the_score_of_seeds_that_diverged(has_target):
    runs = {"fedavg": dict.fromkeys((1, 2, 3), SOUND), "ssgd": {1: SOUND, 2: DIVERGED, 3: DIVERGED}}
    _, summary = build_case(DrawnExperiment(runs, has_target, is_loss=False, interval=1.0))
    scores = dict.fromkeys((CONSENSUS, WORKERS), ScoreOutcome(math.inf, 0.25))
    scored = replace(summary, algorithms=(replace(summary.algorithms[-1], scores=scores),))
    for text in (*list_table_rows(summary), format_score_table(scored)[-1][-1]):
        assert re.search(r"25\.0%.{0,20}2 of 3 diverged", text, re.DOTALL), text


@pytest.mark.parametrize(("final", "is_marked"), [(0.875, True), (0.5, False)])
def test_every_table_marks_a_score_that_meets_the_target_without_sustaining_it(final, is_marked):
    early = DrawnRun(((10.0, 0.875), (20.0, 0.875), (120.0, 0.875)))
    late = DrawnRun(((10.0, 0.25), (110.0, 0.25), (120.0, final)))
    runs = {"fedavg": {1: early}, "nbsync": {1: early}, "ssgd": {1: late}}
    _, summary = build_case(DrawnExperiment(runs, has_target=True, is_loss=False, interval=1.0, sustain=2))
    for text in list_table_rows(summary):
        assert ("not sustained" in text) == is_marked, text


@pytest.mark.parametrize("has_target", [True, False])
def test_loss_that_is_not_finite_is_called_diverged(has_target):
    experiment = DrawnExperiment({"ssgd": {1: DIVERGED}}, has_target, is_loss=True, interval=1.0)
    _, summary = build_case(experiment)
    scores = dict.fromkeys((CONSENSUS, WORKERS), ScoreOutcome(math.inf, math.inf))
    summary = replace(summary, algorithms=(replace(summary.algorithms[0], scores=scores),))
    off_scale = describe_off_scale(Comparison(experiment.build_results()).steps, (0.0, 0.5), summary.metric)
    for text in (*list_table_rows(summary), str(format_score_table(summary)), off_scale):
        assert "diverged" in text and not re.search(r"\binf\b", text), text


def store(directory, finals, facts=None):
    """Write a run for each final accuracy, whose loss is 1. `facts` are added to its `env.json`."""
    for label, final in finals.items():
        file = FakeRun(label, 1, [(10.0, 0.2), (100.0, final)]).write(directory).path / "env.json"
        file.write_text(json.dumps(json.loads(file.read_text()) | (facts or {})))
    return load_results(directory, "demo")


@pytest.mark.parametrize(
    ("metric", "facts", "constant"),
    [
        ("accuracy", {"majority": {"accuracy": 0.7}}, "the majority class (test accuracy 70.0%)"),
        ("accuracy", {"majority": {"accuracy": 0.69}}, ""),
        ("accuracy", {"majority": {}}, ""),
        ("loss", {"mean_prediction": {"loss": 0.9}}, "the mean (test loss 0.9)"),
        ("loss", {"mean_prediction": {"loss": 1.1}}, ""),
    ],
)
def test_warning_names_a_constant_that_no_algorithm_beats(tmp_path, metric, facts, constant):
    results = store(tmp_path, {"fedavg": 0.7, "ssgd": 0.6, "centralised": 0.9}, facts)
    texts = [caveat.text for caveat in check_task(Comparison(replace_target(results, metric, NO_TARGET)))]
    assert texts == [f"No algorithm beats always predicting {constant}"] * bool(constant)
    assert not list(check_task(Comparison(results)))  # the answer then says that the target is missed


@pytest.mark.parametrize(("stored", "shown"), [(0.8, 0.7), (0.8, NO_TARGET), (NO_TARGET, NO_TARGET), (NO_TARGET, 0.7)])
def test_what_if_is_recommended_only_if_the_file_has_a_target(tmp_path, stored, shown):
    run_dir = FakeRun("fedavg", 1, [(10.0, 0.9)]).write(tmp_path)
    run_dir.spec.update_target(replace(make_run_spec("fedavg", 1).horizon, target=stored))
    comparison = Comparison(replace_target(load_results(tmp_path, "demo"), "accuracy", shown))
    comparison.bottlenecks = {"fedavg": Bottleneck("idle", 0.5)}
    text = describe_bottleneck(comparison, "fedavg")
    assert "unknown cause" in text and ("what-if" in text) == (NO_TARGET not in (stored, shown))
