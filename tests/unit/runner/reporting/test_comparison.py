"""Tests for the baseline of a comparison, and for read-only results."""

import subprocess
import sys
from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.comparison import retarget_comparison, with_baseline
from testbed.runner.reporting.stored_runs import compare_directory, compare_sweep
from tests.support.cli import run_without_report
from tests.support.result_factory import FakeRun, write_demo_results
from tests.support.timeout import TIMEOUT


@pytest.mark.parametrize("name", ["fedavg", "FedAvg", "FEDAVG"])
@pytest.mark.slow
def test_baseline_is_a_label_or_display_name_and_survives_a_new_target(tmp_path: Path, name: str) -> None:
    write_demo_results(tmp_path)
    comparison = with_baseline(compare_directory(tmp_path / "demo"), name)
    assert comparison.analysis.ranking["ssgd"].speedup.factor == pytest.approx(22 / 55)
    assert retarget_comparison(comparison, "70%").summary.baseline == "fedavg"


def test_slow_sweep_reports_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog) -> None:
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}\n"
        "workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}\n"
        "compute: {step: 40 ms}\nalgorithms: [fedavg]\n"
        "horizon: {time: 120 s, evaluate_every: 2 s, target: 80%}\nengine: sim\n"
        "matrix: {workload.batch_size: [8, 16]}\n"
    )
    sweep = read_experiment(tmp_path / "x.yaml")
    for run in sweep.runs:
        FakeRun("fedavg", 1, [(10.0, 0.9)], experiment=run.experiment).write(tmp_path)
    monkeypatch.setattr("testbed.runner.reporting.comparison.LOG_INTERVAL", -1.0)
    with caplog.at_level("INFO", "testbed.runner.reporting.comparison"):
        compare_sweep(sweep, tmp_path)
    assert "1 of 2 combinations read so far" in caplog.messages


def test_sweep_uses_the_baseline_where_it_has_finished(tmp_path: Path) -> None:
    for case, label, time in (("a", "fedavg", 10.0), ("a", "ssgd", 40.0), ("b", "ssgd", 30.0)):
        FakeRun(label, 1, [(time, 0.9)], experiment=f"case={case}").write(tmp_path)
    sweep = compare_directory(tmp_path)
    assert [summary.baseline for _, summary in with_baseline(sweep, "FedAvg").sweep.configs] == ["fedavg", "ssgd"]
    with pytest.raises(UserError, match=r'^--baseline: "netmax" has no finished run .*; choose one of fedavg, ssgd$'):
        with_baseline(sweep, "netmax")


@pytest.mark.exhaustive
def test_read_only_results_are_compared_with_the_current_target(tmp_path: Path) -> None:
    mount = 'mount --bind results results && mount -o remount,ro,bind results && exec "$@"'
    read_only = ["unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh"]
    (tmp_path / "results").mkdir()
    if subprocess.run([*read_only, "true"], cwd=tmp_path, capture_output=True, timeout=TIMEOUT, check=False).returncode:
        pytest.skip("mount namespaces are not available")
    text = """
        network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
        workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}
        compute: {step: 100 ms}
        algorithms: [ssgd]
        horizon: {time: 2 s, evaluate_every: 1 s, target: 99%}
        engine: sim
    """
    (tmp_path / "x.yaml").write_text(text)
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    (tmp_path / "x.yaml").write_text(text.replace("99%", "98%"))
    command = [*read_only, sys.executable, "-m", "testbed", "run", "x.yaml"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 0 and "does not reach 98%" in result.stdout
    assert "results/x/report.html cannot be written: Read-only file system; " in result.stderr
