"""Tests that degraded runs and scaling errors are reported in every output."""

import json
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.text import Text

from testbed.analysis.comparison import summarise_sweep
from testbed.analysis.exports import export
from testbed.analysis.figures.sweeps.sweep import plot_sweep_screen
from testbed.analysis.text.environment import format_buffers
from testbed.network.sysctl import build_sysctls
from testbed.record.annotations.scale_error import ScaleEstimate
from testbed.record.results import load_results
from testbed.runner.loading import read_experiment
from testbed.runner.validation.scale_check import preview_scale_warning
from testbed.runner.validation.scale_simulation import compare_messages
from testbed.spec.loader.sweep import Sweep
from testbed.spec.parsing.diagnostics import SpecError
from testbed.terminal.answer import format_sweep_answer
from testbed.terminal.console import render_blocks
from testbed.tools.trace.timeline import write_trace
from testbed.tools.trackers.tracked_run import build_tracked_runs
from tests.support.cli import run_cli
from tests.support.result_factory import FakeRun
from tests.support.result_warnings import list_warnings


def write_experiment(directory: Path, links: str, scale: str = "1/100", tcp: str = "{}") -> Sweep:
    (directory / "x.yaml").write_text(
        f"network: {{preset: star, workers: 2, links: {{{links}}}, tcp: {tcp}}}\n"
        f"workload: {{data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: 1 MB, scale: {scale}}}\n"
        "compute: {step: 1 ms}\nalgorithms: [ssgd]\nhorizon: {rounds: 1, time: 60 s, evaluate_every: 1 s, target: 99%}"
    )
    return read_experiment(directory / "x.yaml")


@pytest.mark.exhaustive
def test_scaling_away_slow_start_is_reported(tmp_path: Path) -> None:
    """10 kB fit in the initial window: 0.5 round trips. 1 MB need seven windows: 6.5. The error is 0.5 / 6.5 - 1."""
    write_experiment(tmp_path, "bandwidth: 100 Gbit/s, rtt: 200 ms")
    expected = "-92% in transfer time"
    assert expected in run_cli(tmp_path, "check", "x.yaml").stderr
    assert not (tmp_path / "results").exists()
    process = run_cli(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert expected in " ".join(process.stderr.split())
    assert expected in " ".join(process.stdout.split())
    assert expected in (tmp_path / "results/x-sim/report.html").read_text()
    (tmp_path / "results/x-sim/scale_error.json").write_text('{"ssgd": 1}')
    assert any(
        "scaling error is unknown" in line for line in list_warnings(load_results(tmp_path / "results", "x-sim"))
    )


@pytest.mark.slow
def test_no_warning_if_serialisation_dominates(tmp_path: Path) -> None:
    assert not preview_scale_warning(write_experiment(tmp_path, "bandwidth: 1 Mbit/s, rtt: 1 ms", "1/2"), tmp_path)


@pytest.mark.slow
def test_buffer_that_cannot_be_scaled_is_reported(tmp_path: Path) -> None:
    sweep = write_experiment(tmp_path, "bandwidth: 1 Gbit/s, rtt: 100 ms", tcp="{buffer: 100 kB}")
    assert "Scaling distorts timings" in preview_scale_warning(sweep, tmp_path)
    file = tmp_path / "x.yaml"
    file.write_text(file.read_text().replace("payload: 1 MB", "payload: 2 GB"))  # selects the flow model
    assert "tcp.buffer limits the window" in preview_scale_warning(read_experiment(file), tmp_path)


def test_small_estimate_of_the_flow_model_is_not_trusted_with_large_windows(tmp_path: Path) -> None:
    write_experiment(tmp_path, "bandwidth: 1 Gbit/s, rtt: 100 ms", "0.9")
    file = tmp_path / "x.yaml"
    file.write_text(file.read_text().replace("payload: 1 MB", "payload: 2 GB"))
    assert "loss recovery" in preview_scale_warning(read_experiment(file), tmp_path)


@pytest.mark.exhaustive
def test_scaling_away_queue_overflow_is_reported(tmp_path: Path) -> None:
    """On the virtual engine, this run takes half as long as at full size."""
    (tmp_path / "x.yaml").write_text(
        "network: aws10\n"
        "workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: resnet18, scale: 1/10}\n"
        "compute: {step: 200 ms}\nalgorithms: [dga]\nhorizon: {rounds: 2, time: 1 h, evaluate_every: 1 h, target: 99%}"
    )
    assert "Scaling distorts timings" in preview_scale_warning(read_experiment(tmp_path / "x.yaml"), tmp_path)


def test_control_messages_and_surplus_messages_are_not_compared() -> None:
    scaled = [("poll", 48, 0, 1), ("model", 1000, 2, 3), ("model", 1000, 4, 9)]
    full = [("poll", 48, 0, 1), ("model", 9000, 2, 6)]
    columns = ("tag", "bytes", "sent", "arrived")
    error = compare_messages(*([dict(zip(columns, row, strict=True)) for row in rows] for rows in (scaled, full)))
    assert (error.elapsed, error.transfer) == (3 / 6 - 1, 1 / 4 - 1)


def test_control_messages_of_varying_size_are_not_compared() -> None:
    """The full-size run has more and longer reports, but its model arrives at the same time."""
    scaled = [("report", 128, 0, 0.1), ("model", 1000, 2, 3)]
    full = [("report", 128, 0, 0.1), ("report", 224, 1, 1.1), ("model", 100_000, 2, 3)]
    columns = ("tag", "bytes", "sent", "arrived")
    tables = ([dict(zip(columns, row, strict=True)) for row in rows] for rows in (scaled, full))
    assert compare_messages(*tables, scale=1 / 100) == ScaleEstimate(0, 0)


def test_pieces_of_a_shard_are_compared_as_one_message() -> None:
    """Two shards take 2 s each when scaled, and 2.5 s each at full size. The third has arrived only in part."""
    steps = [("a\0scatter", 1), ("a\0scatter", 2), ("a\0gather", 1)]
    scaled = [(*step, 1000, 2 * i, 2 * i + 2) for i, step in enumerate(steps)]
    full = [(*steps[i // 5], 2000, i / 2, i / 2 + 0.5) for i in range(12)]
    columns = ("tag", "version", "bytes", "sent", "arrived")
    tables = ([dict(zip(columns, row, strict=True), source="w1") for row in rows] for rows in (scaled, full))
    error = compare_messages(*tables)
    assert (error.elapsed, error.transfer) == pytest.approx((-0.2, -0.2))


def test_default_buffers_are_those_of_linux(tmp_path: Path) -> None:
    run = write_experiment(tmp_path, "bandwidth: 1 Gbit/s, rtt: 100 ms", "1", "{buffer: default}").runs[0]
    settings = {setting.key: setting.value for setting in build_sysctls(run.tcp, 1e9)}
    assert settings["net/ipv4/tcp_rmem"] == "4096 131072 6291456"  # tcp_init() in net/ipv4/tcp.c
    assert settings["net/ipv4/tcp_wmem"] == "4096 16384 4194304"
    with pytest.raises(SpecError, match='use "default"'):
        write_experiment(tmp_path, "bandwidth: 1 Gbit/s, rtt: 100 ms", tcp="{buffer: stock}")


@pytest.mark.parametrize(("buffer", "caption"), [("default", "stock Linux buffers"), ("25 MB", "25 MB buffers")])
def test_caption_names_the_unscaled_buffer(tmp_path: Path, buffer: str, caption: str) -> None:
    run = write_experiment(tmp_path, "bandwidth: 1 Gbit/s, rtt: 100 ms", tcp=f"{{buffer: {buffer}}}").runs[0]
    assert format_buffers(run) == caption


@pytest.mark.slow
def test_degraded_run_is_marked_in_exports_and_sweeps(tmp_path: Path) -> None:
    folders = [FakeRun("fedavg", 1, [(10.0, 0.9)], [(1.0, 10**6)], experiment=name).write(tmp_path) for name in "ab"]
    (folders[1].path / "fidelity.json").write_text(json.dumps({"degraded": ["TCP memory pressure"]}))
    parts = [({"case": name}, load_results(tmp_path, name)) for name in "ab"]
    table, *formatted = export(parts[1][1], tmp_path)
    assert set(pd.read_csv(table)["degraded"]) == {1}
    assert all("Degraded: fedavg seed 1: TCP memory pressure" in path.read_text() for path in formatted)
    (tracked,) = build_tracked_runs("demo", *parts[1], tmp_path / "figure.png")
    assert tracked.parameters["degraded"] == "TCP memory pressure"
    write_trace(folders[1], tmp_path / "trace.json")
    assert json.loads((tmp_path / "trace.json").read_text())["otherData"]["degraded"] == ["TCP memory pressure"]

    summary = summarise_sweep("demo", parts)
    expected = "Degraded: case=b, fedavg seed 1: TCP memory pressure"
    assert summary.to_frame()["degraded"].tolist() == [0, 1]
    assert expected in render_blocks(format_sweep_answer(summary))
    assert any(expected in text.get_text() for text in plot_sweep_screen(summary, parts[0][1]).findobj(Text))
