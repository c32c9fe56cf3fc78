"""Tests for the explanation of speedups, using synthetic runs."""

from pathlib import Path

import pytest

from testbed.analysis.measures.waiting.phases import compute_worker_breakdown
from testbed.analysis.text.explanation import explain_speedup
from testbed.record import load_results
from testbed.runner.reporting.stored_runs import compare_experiment
from testbed.terminal.listener import TerminalListener
from tests.support.result_factory import write_demo_results


def test_factors_speedup_into_throughput_and_samples(tmp_path: Path) -> None:
    # fedavg: 640 samples in 22 s, ssgd: 960 in 55 s. 55/22 = 2.5 = (29.09/17.45) / (640/960).
    write_demo_results(tmp_path)
    text = explain_speedup(load_results(tmp_path, "demo"), "fedavg", "ssgd")
    assert text.startswith("Compared with SSGD, FedAvg")
    assert "1.67x as many samples per second (29 vs 17)" in text
    assert "0.67x as many to reach the target (640 vs 960)" in text


def test_omits_throughput_without_sample_counts(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    results.metrics.loc[results.metrics["algorithm"] == "fedavg", "samples"] = 0
    assert explain_speedup(results, "fedavg", "ssgd") == explain_speedup(results, "ssgd", "fedavg") == ""


def test_terminal_prints_explanation(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_demo_results(tmp_path)
    comparison = compare_experiment(tmp_path / "demo")
    assert comparison
    TerminalListener(verbose=True).compared(comparison)
    assert "FedAvg processes 1.67x as many samples per second" in capsys.readouterr().out


def test_averages_worker_time_over_seeds(tmp_path: Path) -> None:
    # w0 computes until 30 s. Its messages at 10 s and 30 s take 1 s each, and the first overlaps computation.
    write_demo_results(tmp_path)
    (row,) = compute_worker_breakdown(load_results(tmp_path, "demo"), 120.0).to_dict("records")
    assert (row["algorithm"], row["node"]) == ("fedavg", "w0")
    assert row["compute"] == pytest.approx(30 / 120)
    assert row["transfer"] == pytest.approx(1 / 120)
