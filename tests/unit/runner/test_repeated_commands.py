"""Tests that a repeated command keeps the runs and outputs that it would only reproduce."""

import shutil
from pathlib import Path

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
        "code": lambda: monkeypatch.setattr(report_cache, "hash_package", lambda: "other"),
    }
    for name, change in changes.items():
        reports.clear()
        change()
        for _ in range(2):
            testbed.run(file, progress=False)
            assert len(reports) == 1, name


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
