"""Tests that a repeated command keeps the runs and outputs that it would only reproduce."""

import shutil
from pathlib import Path

import matplotlib
import pandas as pd
import pytest

import testbed
from testbed.errors import UserError
from testbed.runner import experiment
from testbed.runner.reporting import report_cache
from tests.support.cli import call_without_report, run_cli

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.5}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 2 s, evaluate_every: 0.1 s, target: 80%, until_target: true}
engine: sim
"""
WITH_SLOW_ENTRY = EXPERIMENT.replace("[ssgd]", "[fedavg: {lr: 0.0001}, ssgd]")


@pytest.fixture(autouse=True)
def _work_in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(text, **options):
    Path("e.yaml").write_text(text)
    return call_without_report(testbed.run, "e.yaml", progress=False, **options)


def get_write_time(name):
    return Path("results/e", name).stat().st_mtime_ns


@pytest.mark.exhaustive
def test_second_command_prints_the_same_result_and_keeps_the_report(tmp_path):
    Path("e.yaml").write_text(EXPERIMENT)
    first = run_cli(tmp_path, "run", "e.yaml")
    written = get_write_time("report.html")
    second = run_cli(tmp_path, "run", "e.yaml")
    assert get_write_time("report.html") == written
    assert "Report: " in second.stdout
    assert second.stdout.partition("\n\n")[2] == first.stdout.partition("\n\n")[2]


@pytest.mark.slow
def test_each_change_draws_the_report_once(monkeypatch):
    file = Path("e.yaml")
    file.write_text(EXPERIMENT.replace(", until_target: true", ""))
    figure = Path("results/e/figure.png")
    reports = []

    def write_report(comparison, sections):
        reports.append(comparison)
        for path in (figure, figure.with_name("report.html")):
            path.write_text("drawn")
            yield path

    monkeypatch.setattr(experiment, "write_report", write_report)
    changes = {
        "first run": lambda: None,
        "deleted output": figure.unlink,
        "edited output": lambda: figure.write_text("edited"),
        "target": lambda: file.write_text(file.read_text().replace("80%", "70%")),
        "repeated run": lambda: shutil.rmtree("results/e/ssgd"),
        "style": lambda: monkeypatch.setitem(matplotlib.rcParams, "axes.facecolor", "grey"),
        "code": lambda: monkeypatch.setattr(report_cache, "hash_package", lambda: "other"),
    }
    for name, change in changes.items():
        reports.clear()
        change()
        for _ in range(2):
            testbed.run(file, progress=False)
            assert len(reports) == 1, name


@pytest.mark.exhaustive
def test_commands_draw_only_what_is_missing(tmp_path):
    root = Path("results/e")

    def list_drawn(*arguments):
        before = {path: path.stat().st_mtime_ns for path in root.rglob("*.*")}
        result = run_cli(tmp_path, *arguments)
        assert result.returncode == 0, result.stderr
        images = [*root.rglob("*.png"), *root.rglob("*.html")]
        return {str(path.relative_to(root)) for path in images if path.stat().st_mtime_ns != before.get(path)}

    Path("e.yaml").write_text(EXPERIMENT)
    report = list_drawn("run", "e.yaml")
    assert {"report.html", "time_to_accuracy.png"} <= report
    main = list_drawn("report", "e.yaml", "--main-only")
    rest = list_drawn("report", "e.yaml", "--paper")
    assert "paper/column/over_time.png" in main
    assert "paper/over_time.png" in rest
    assert not rest & (main | report)
    assert all(name.startswith("target=70/") for name in list_drawn("report", "e.yaml", "--target", "70%"))
    assert not list_drawn("export", "e.yaml", "--to", "tensorboard")
    assert not list_drawn("report", "e.yaml", "--paper")
    assert not list_drawn("run", "e.yaml")

    deleted = {path: path.read_bytes() for path in (root / "paper/over_time.pdf", root / "time_to_accuracy.txt")}
    for path in deleted:
        path.unlink()
    assert list_drawn("report", "e.yaml", "--paper") == {"paper/over_time.png", "time_to_accuracy.png", "report.html"}
    assert {path: path.read_bytes() for path in deleted} == deleted

    Path("e.yaml").write_text(EXPERIMENT + "seeds: 2\n")
    assert report <= list_drawn("run", "e.yaml")
    assert main <= list_drawn("report", "e.yaml", "--main-only")


@pytest.mark.exhaustive
def test_longer_horizon_repeats_only_the_run_that_missed_its_target():
    run(WITH_SLOW_ENTRY)
    kept = Path("results/e/ssgd/seed=1/progress.json").read_text()
    longer = WITH_SLOW_ENTRY.replace("time: 2 s", "time: 3 s")
    with pytest.raises(UserError, match=r"^horizon.time: 2 s -> 3 s\nresults/e contains 1 finished run "):
        run(longer)
    resumed = run(longer, replace=True)
    assert Path("results/e/ssgd/seed=1/progress.json").read_text() == kept

    fresh = run(longer, results="fresh")
    for results in (resumed, testbed.load("results/e")):
        pd.testing.assert_frame_equal(results.metrics, fresh.metrics)
        assert results.answer == fresh.answer


@pytest.mark.exhaustive
def test_random_failures_depend_on_the_horizon():
    text = EXPERIMENT + "failures: {workers: {mttf: 1000 s, mttr: 1 s}}\n"
    assert run(text).runs["time_to_target"].max() < 1
    with pytest.raises(UserError, match=r"horizon\.time"):
        run(text.replace("time: 2 s", "time: 3 s"))


@pytest.mark.exhaustive
def test_loaded_results_outlive_their_directory(monkeypatch):
    answer = run(EXPERIMENT).answer
    loaded = testbed.load("results/e")
    shutil.rmtree("results")
    warnings = []
    monkeypatch.setattr("testbed.runner.reporting.stored_runs.log.warning", lambda text, *_: warnings.append(text))
    assert loaded.answer == answer
    assert "has changed since it was loaded" in warnings[0]
