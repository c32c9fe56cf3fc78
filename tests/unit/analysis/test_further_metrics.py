"""Tests for the curves of the metrics that do not rank the algorithms."""

from pathlib import Path

import numpy as np
import pytest

import testbed as tb
from testbed.analysis.further_metrics import list_further_metrics
from testbed.runner.reporting.stored_runs import compare_directory
from tests.support.cli import call_without_report, run_cli

FILE = """
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1, metrics: METRICS}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 0.25 s}
engine: sim
"""


def run(directory: Path, metrics: str, rest: str = "") -> tb.Results:
    (directory / "own.yaml").write_text(FILE.replace("METRICS", metrics) + rest)
    return call_without_report(tb.run, directory / "own.yaml", results=directory / "results")


@pytest.mark.parametrize(
    ("metrics", "expected"),
    [
        ("[accuracy]", []),
        ("[accuracy, loss, train_loss]", ["train_loss", "loss"]),
        ("[train_loss]", ["accuracy", "loss"]),
    ],
)
def test_curves_are_the_recorded_values(tmp_path: Path, metrics: str, expected: list[str]) -> None:
    results = run(tmp_path, metrics)
    analysis = compare_directory(results.folder).analysis
    plots = list_further_metrics([({}, analysis.results, analysis.summary)])
    assert [plot.metric.name for plot in plots] == expected
    rows = results.metrics.sort_values("time")
    for plot in plots:
        (curve,) = plot.curves
        np.testing.assert_allclose(curve.median[np.isin(curve.x, rows["time"])], rows[plot.metric.name])


@pytest.mark.exhaustive
@pytest.mark.parametrize("rest", ["", "matrix: {workload.lr: [0.1, 0.2]}"])
def test_report_and_paper_plot_each_metric(tmp_path: Path, rest: str) -> None:
    (tmp_path / "own.py").write_text("def margin(outputs, targets):\n    return -float(outputs.std())\n")
    results = run(tmp_path, "[accuracy, train_loss, {function: ./own.py:margin, direction: min}]", rest)
    assert run_cli(tmp_path, "report", "own.yaml", "--paper").returncode == 0
    report = (results.folder / "report.html").read_text()
    for name, label in {"train_loss": "Training loss", "margin": "Test margin"}.items():
        assert report.count(f"<h3>{label} over time") == len(results.configurations)
        assert (results.folder / f"paper/over_time-{name}.txt").read_text().startswith(f"{label} against time")
