"""Tests for the accounting of inter-host traffic."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.exports import export
from testbed.analysis.figures.metric_vs_time import plot_metric_vs_time
from testbed.analysis.measures.network_bytes import get_network_messages
from testbed.analysis.text.setup import format_setup
from testbed.record.progress_file import read_report
from testbed.record.results import load_results
from testbed.record.run_dir import RunDir
from testbed.tools.trace.timeline import write_trace
from tests.support.cli import run_cli
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import make_run_spec

SCALED = """\
network: {preset: star, workers: 2, links: {bandwidth: 800 Mbit/s, rtt: 1 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: 100 MB, scale: 1/100}
compute: {step: 100 ms}
algorithms: [{allreduce: {chunks: 1}}]
horizon: {rounds: 5, time: 20 s, evaluate_every: 1 s, target: 99%}
engine: sim
"""


def test_ignores_local_messages_and_undoes_scaling() -> None:
    run = make_run_spec("halos", 1)
    messages = [("w0", "region@w0", "change", 1, 500, 1.0, 1.0), ("region@w0", "ps", "progress", 1, 70, 2.0, 3.0)]
    metrics = [(4.0, "ps", 1, 32, 1.0, 0.9)]
    assert get_network_messages(make_run_results(run, messages=messages))["bytes"].tolist() == [70]
    scaled = replace(run, workload=replace(run.workload, payload=1000, scale=0.01))
    (halos,) = summarise(make_run_results(scaled, messages=messages, metrics=metrics)).algorithms
    assert (halos.total_bytes, halos.bytes_to_target) == (7000, 7000)


def test_large_traffic_axis_uses_gigabytes() -> None:
    run = make_run_spec("ssgd", 1)
    messages = [("w0", "ps", "push", 1, 12 * 10**9, 1.0, 2.0)]
    right = plot_metric_vs_time(make_run_results(run, messages=messages, metrics=[(4.0, "ps", 1, 32, 1.0, 0.9)])).axes[
        1
    ]
    assert right.get_xlabel() == "Total data sent (GB)"
    assert max(max(line.get_xdata()) for line in right.lines) == 12


@pytest.mark.exhaustive
def test_every_output_of_a_scaled_run_is_at_full_size(tmp_path: Path) -> None:
    """Each of two workers sends 100 MB in each of five rounds: 1,000 MB in total, and each byte crosses two links."""
    (tmp_path / "x.yaml").write_text(SCALED)
    process = run_cli(tmp_path, "--log-level", "debug", "run", "x.yaml")
    output = " ".join((process.stdout + process.stderr).split())
    progress = read_report(tmp_path / "results/x/allreduce/seed=1/progress.json").progress
    assert 2000 <= progress.sent_bytes / progress.scale / 1e6 <= 2200  # with packet headers
    assert re.search(r"of 1,00\d\.\d", output) and "Traffic is reported at full size" in output

    results = load_results(tmp_path / "results", "x")
    assert results.messages["bytes"].sum() == pytest.approx(10e6, rel=0.01)  # stored as sent
    assert "traffic are reported at full size" in format_setup(results)
    right = plot_metric_vs_time(results).axes[1]
    assert right.get_xlabel() == "Total data sent (MB)"
    assert max(max(line.get_xdata()) for line in right.lines) == pytest.approx(1000, rel=0.01)
    for table in export(results, tmp_path)[1:]:
        assert "Traffic is reported at full size" in table.read_text()

    write_trace(RunDir(tmp_path / "results/x/allreduce/seed=1"), tmp_path / "trace.json")
    trace = json.loads((tmp_path / "trace.json").read_text())
    events = pd.json_normalize(trace["traceEvents"])
    assert events["args.bytes"][events["ph"] == "s"].sum() == pytest.approx(1000e6, rel=0.01)
    assert events["args.Mbit/s"].max() == pytest.approx(800, rel=0.05)
    assert "full size" in trace["otherData"]["scale"]
