"""Tests for `testbed watch`, progress files and remaining-time estimates."""

import json
import os
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.engines.estimates.runtime_estimate import RuntimePredictor
from testbed.errors import UserError
from testbed.record.progress import Progress
from testbed.record.progress_file import FILE, BatchProcess, Report, Reporter, read_report
from testbed.record.run_dir import RunDir
from testbed.runner.forecast import EtaEstimator
from testbed.spec.serialisation import serialise
from testbed.terminal.sparkline import render_sparkline
from testbed.terminal.watch import CommandStatus, scan_commands
from tests.support.result_factory import make_run_spec


def start_run(results: Path, label: str = "ssgd", seed: int = 1) -> RunDir:
    spec = make_run_spec(label, seed)
    directory = RunDir.for_run(results, spec)
    directory.begin(spec, {})
    return directory


def test_sparkline() -> None:
    # Columns end at 2.5, 5, 7.5 and 10; the curve ends at 5.
    assert render_sparkline([[(0, 0.0), (5, 1.0)]], duration=10, width=4, low=0, high=1) == "▁██ "
    assert render_sparkline([[(0, 0.0)], [(0, 1.0)]], duration=10, width=1, low=0, high=1) == "▅"  # mean of 0.5
    # A curve that has just started does not affect later columns.
    assert render_sparkline([[(0, 0.0), (10, 1.0)], [(0, 0.0)]], duration=10, width=2, low=0, high=1) == "▁█"
    assert render_sparkline([[(6, 1.0), (9, float("nan"))]], duration=10, width=2, low=1, high=1) == " █"


def test_reports_are_throttled_bounded_and_include_final_state(tmp_path: Path) -> None:
    directory, now = start_run(tmp_path), [0.0]
    updates: list[Progress] = []
    update = Reporter([(make_run_spec("ssgd", 1), directory)], clock=lambda: now[0]).wrap(updates.append)

    def read_latest() -> Report:
        report = read_report(directory.path / FILE)
        assert report is not None
        return report

    for step in range(1001):  # 100 updates per second
        now[0] = step / 100
        update(Progress("ssgd", 1, "training", time=float(step), score=step / 1000, scored=float(step)))
        assert read_latest().progress.time == step // 100 * 100
    update(Progress("ssgd", 1, "done", time=1000.0, score=1.0, scored=1000.0))
    last = read_latest()
    assert (last.progress.state, last.horizon, last.metric, last.owner.pid) == (
        "done",
        120,
        "accuracy",
        os.getpid(),
    )
    assert last.curve[0] == (0.0, 0.0) and last.curve[-1][0] > 900 and 32 <= len(last.curve) <= 64
    assert len(updates) == 1002
    assert [path.name for path in directory.path.glob("progress*")] == [FILE]


def test_remaining_time_uses_latest_report() -> None:
    command = BatchProcess(1, 1, 0.0, num_runs=4)
    states = (
        Progress("a", 1, "done", time=100),
        Progress("a", 2, "failed", time=3),
        Progress("a", 3, "training", time=50),
    )
    estimates = zip(states, (90.0, 70.0, 40.0), strict=True)  # written 1 s apart, the last one 10 s ago
    now = time.time()
    reports = tuple(
        Report(state, [], 100.0, "accuracy", command, now - 12 + index, eta)
        for index, (state, eta) in enumerate(estimates)
    )
    assert (
        CommandStatus("x", command, reports, True, 50.0).format_headline()
        == "x: 2 of 4 runs ended after 50 s, about 30 s left"
    )


def test_countdown_extrapolates_before_first_run_finishes() -> None:
    """Completing 0.75 of 3 runs took 12 s, so the remaining 2.25 take 36 s."""
    now = [5.0]
    countdown = EtaEstimator(
        [make_run_spec("a", seed) for seed in (1, 2, 3)], RuntimePredictor(), jobs=2, clock=lambda: now[0]
    )
    update = countdown.wrap(lambda progress: None)
    assert countdown.estimate_remaining() is None
    update(Progress("a", 1, "training", time=60.0))
    update(Progress("a", 2, "training", time=30.0))
    now[0] = 17.0
    assert countdown.estimate_remaining() == pytest.approx(36.0)


def test_detects_killed_command(tmp_path: Path) -> None:
    with subprocess.Popen(["sleep", "60"]) as process:
        command = BatchProcess.from_pid(process.pid, runs=2)
        for seed, state in ((1, "done"), (2, "training")):
            progress = Progress("ssgd", seed, state, time=60.0)  # type: ignore[arg-type]
            report = Report(progress, [], 120.0, "accuracy", command, time.time())
            (start_run(tmp_path, seed=seed).path / FILE).write_text(json.dumps(serialise(report)))
        start_run(tmp_path, "damaged").path.joinpath(FILE).write_text("{}")
        (status,) = scan_commands(tmp_path)
        assert (status.experiment, status.active, status.killed) == ("demo", True, False)
        process.kill()
    result = CliRunner().invoke(app, ["watch", str(tmp_path)])
    assert result.exit_code == 1
    (line,) = [line for line in result.output.splitlines() if "seed 2" in line]
    assert line.startswith("demo: ssgd seed 2: failed") and f"process {process.pid} no longer exists" in line


@pytest.mark.parametrize(("age", "state"), [(5, "training"), (600, "failed")])
@pytest.mark.parametrize("pid", [1, 2**22 + 1])  # this machine has the first, and cannot have the second
def test_age_of_report_decides_for_another_machine(tmp_path: Path, pid: int, age: int, state: str) -> None:
    command = replace(BatchProcess.from_pid(pid, runs=1), namespace="another machine")
    report = Report(Progress("ssgd", 1, "training"), [], 120.0, "accuracy", command, time.time() - age)
    (start_run(tmp_path).path / FILE).write_text(json.dumps(serialise(report)))
    (status,) = scan_commands(tmp_path)
    assert [run.state for run in status.progress] == [state]


def test_waits_for_first_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The run starts between the first two polls and is then interrupted, which does not count as a failure."""
    directory = start_run(tmp_path)
    with subprocess.Popen(["sleep", "60"]) as process:
        command = BatchProcess.from_pid(process.pid, runs=1)
        events = iter([("training", ""), ("failed", "interrupted: KeyboardInterrupt signal 2")])

        def advance(_: float) -> None:
            state, detail = next(events)
            progress = Progress("ssgd", 1, state, detail=detail)  # type: ignore[arg-type]
            report = Report(progress, [], 120.0, "accuracy", command, time.time())
            (directory.path / FILE).write_text(json.dumps(serialise(report)))

        monkeypatch.setattr("testbed.commands.watch.time.sleep", advance)
        result = CliRunner().invoke(app, ["watch", str(tmp_path)])
        process.kill()
    waiting, training, stopped = result.output.splitlines()
    assert waiting.startswith("waiting for a run to start in")
    assert training.startswith("demo: ssgd seed 1: training")
    assert stopped.startswith("demo: ssgd seed 1: stopped") and stopped.endswith("repeat the command to rerun it")
    assert result.exit_code == 0


def test_wait_times_out_without_terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("testbed.commands.watch.START_TIMEOUT", 0.0)
    start_run(tmp_path)
    result = CliRunner().invoke(app, ["watch", str(tmp_path)])
    assert (result.exit_code, result.output.split()[:3]) == (0, ["no", "active", "runs"])


def test_rejects_invalid_directory(tmp_path: Path) -> None:
    for name in ("none", "x" * 300):
        with pytest.raises(UserError, match="is not a directory"):
            CliRunner().invoke(app, ["watch", str(tmp_path / name)], catch_exceptions=False)


def test_follows_next_batch_of_same_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The main runs start shortly after the tuning trials finish."""
    with subprocess.Popen(["sleep", "60"]) as process:
        trials, results = (
            replace(BatchProcess.from_pid(process.pid, runs=1), started_at=start) for start in (1.0, 2.0)
        )

        def write(seed: int, state: str, command: BatchProcess) -> None:
            progress = Progress("ssgd", seed, state)  # type: ignore[arg-type]
            report = Report(progress, [], 120.0, "accuracy", command, time.time())
            (start_run(tmp_path, seed=seed).path / FILE).write_text(json.dumps(serialise(report)))

        write(1001, "training", trials)
        events = iter([(1001, "done", trials), (1, "training", results), (1, "failed", results)])
        monkeypatch.setattr("testbed.commands.watch.time.sleep", lambda _: write(*next(events)))
        result = CliRunner().invoke(app, ["watch", str(tmp_path)])
        process.kill()
    assert "ssgd seed 1: training" in result.output
    assert next(events, None) is None


def test_countdown_does_not_extrapolate_the_start_up() -> None:
    """Each of two runs needs 30 s to start and 40 s to train, so 100 s remain after 40 s."""
    now = [0.0]
    runs = [make_run_spec("a", seed) for seed in (1, 2)]
    countdown = EtaEstimator(runs, RuntimePredictor(), jobs=1, clock=lambda: now[0])
    update = countdown.wrap(lambda progress: None)
    now[0] = 30.0
    update(Progress("a", 1, "training", time=0.1))
    assert countdown.estimate_remaining() is None
    now[0] = 40.0
    update(Progress("a", 1, "training", time=30.0))
    assert countdown.estimate_remaining() == pytest.approx(100.0)
