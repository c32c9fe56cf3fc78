"""Watching runs from another process: their reports, what is made of them, and processes that end."""

from __future__ import annotations

import json
import os
import subprocess
import time
from dataclasses import asdict, replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.engines.runtime_estimate import Forecast
from testbed.errors import UserError
from testbed.record.progress import Progress
from testbed.record.progress_file import FILE, Command, Report, Reporter, read_report
from testbed.record.run_dir import RunFolder
from testbed.runner.forecast import Countdown
from testbed.terminal.sparkline import sparkline
from testbed.terminal.watch import Watched, look
from tests.support.result_factory import run_spec


def begun(results: Path, label: str = "ssgd", seed: int = 1) -> RunFolder:
    spec = run_spec(label, seed)
    folder = RunFolder.of(results, spec)
    folder.begin(spec, {})
    return folder


def test_a_curve_is_a_line_of_bars() -> None:
    # columns end at 2.5, 5, 7.5 and 10; nothing is known after 5
    assert sparkline([[(0, 0.0), (5, 1.0)]], until=10, width=4, low=0, high=1) == "▁██ "
    assert sparkline([[(0, 0.0)], [(0, 1.0)]], until=10, width=1, low=0, high=1) == "▅"  # the mean, a half
    # one that has only begun says nothing of later times
    assert sparkline([[(0, 0.0), (10, 1.0)], [(0, 0.0)]], until=10, width=2, low=0, high=1) == "▁█"
    assert sparkline([[(6, 1.0), (9, float("nan"))]], until=10, width=2, low=1, high=1) == " █"


def test_reports_are_seldom_short_and_have_the_last_word(tmp_path: Path) -> None:
    folder, now = begun(tmp_path), [0.0]
    shown: list[Progress] = []
    tell = Reporter([(run_spec("ssgd", 1), folder)], clock=lambda: now[0]).before(shown.append)

    def written() -> Report:
        report = read_report(folder.path / FILE)
        assert report is not None
        return report

    for step in range(1001):  # a hundred a second
        now[0] = step / 100
        tell(Progress("ssgd", 1, "training", time=float(step), score=step / 1000, scored=float(step)))
        assert written().progress.time == step // 100 * 100
    tell(Progress("ssgd", 1, "done", time=1000.0, score=1.0, scored=1000.0))
    last = written()
    assert (last.progress.state, last.horizon, last.metric, last.command.process) == (
        "done",
        120,
        "accuracy",
        os.getpid(),
    )
    assert last.curve[0] == (0.0, 0.0) and last.curve[-1][0] > 900 and 32 <= len(last.curve) <= 64
    assert len(shown) == 1002
    assert [path.name for path in folder.path.glob("progress*")] == [FILE]


def test_time_left_is_what_the_command_itself_says() -> None:
    command = Command(1, 1, 0.0, runs=4)
    states = (
        Progress("a", 1, "done", time=100),
        Progress("a", 2, "failed", time=3),
        Progress("a", 3, "training", time=50),
    )
    said = zip(states, (90.0, 70.0, 40.0), strict=True)  # each a second after the one before it, the last 10 s ago
    now = time.time()
    reports = tuple(
        Report(one, [], 100.0, "accuracy", command, now - 12 + number, left) for number, (one, left) in enumerate(said)
    )
    assert Watched("x", command, reports, True, 50.0).headline() == "x: 2 of 4 runs ended after 50 s, about 30 s left"


def test_before_any_run_is_done_the_rest_goes_as_fast_as_what_is_behind() -> None:
    """A half and a quarter of three runs of 120 s took 12 s, so the other 2.25 take 36."""
    now = [5.0]
    left = Countdown([run_spec("a", seed) for seed in (1, 2, 3)], Forecast(), at_once=2, clock=lambda: now[0])
    tell = left.before(lambda progress: None)
    assert left.seconds() is None
    tell(Progress("a", 1, "training", time=60.0))
    tell(Progress("a", 2, "training", time=30.0))
    now[0] = 17.0
    assert left.seconds() == pytest.approx(36.0)


def test_a_killed_command_is_told_from_one_that_goes_on(tmp_path: Path) -> None:
    with subprocess.Popen(["sleep", "60"]) as process:
        command = Command.of(process.pid, runs=2)
        for seed, state in ((1, "done"), (2, "training")):
            progress = Progress("ssgd", seed, state, time=60.0)  # type: ignore[arg-type]
            report = Report(progress, [], 120.0, "accuracy", command, time.time())
            (begun(tmp_path, seed=seed).path / FILE).write_text(json.dumps(asdict(report)))
        begun(tmp_path, "damaged").path.joinpath(FILE).write_text("{}")
        (going,) = look(tmp_path)
        assert (going.experiment, going.going, going.killed) == ("demo", True, False)
        process.kill()
    watched = CliRunner().invoke(app, ["watch", str(tmp_path)])
    assert watched.exit_code == 1
    (line,) = [line for line in watched.output.splitlines() if "seed 2" in line]
    assert line.startswith("demo: ssgd seed 2: failed") and f"process {process.pid} is gone" in line


def test_watching_waits_for_a_first_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It begins between the first two looks, and is stopped by ^C after that, which is no failure."""
    folder = begun(tmp_path)
    with subprocess.Popen(["sleep", "60"]) as process:
        command = Command.of(process.pid, runs=1)
        happens = iter([("training", ""), ("failed", "interrupted: KeyboardInterrupt signal 2")])

        def meanwhile(_: float) -> None:
            state, detail = next(happens)
            progress = Progress("ssgd", 1, state, detail=detail)  # type: ignore[arg-type]
            report = Report(progress, [], 120.0, "accuracy", command, time.time())
            (folder.path / FILE).write_text(json.dumps(asdict(report)))

        monkeypatch.setattr("testbed.commands.watch.time.sleep", meanwhile)
        watched = CliRunner().invoke(app, ["watch", str(tmp_path)])
        process.kill()
    waiting, training, stopped = watched.output.splitlines()
    assert waiting.startswith("waiting for a run to begin below")
    assert training.startswith("demo: ssgd seed 1: training")
    assert stopped.startswith("demo: ssgd seed 1: stopped") and stopped.endswith("the same command runs it again")
    assert watched.exit_code == 0


def test_nobody_waits_for_ever_without_a_terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("testbed.commands.watch.PATIENCE", 0.0)
    begun(tmp_path)
    watched = CliRunner().invoke(app, ["watch", str(tmp_path)])
    assert (watched.exit_code, watched.output.split()[:5]) == (0, ["no", "run", "is", "under", "way"])


def test_a_folder_that_is_none_is_refused(tmp_path: Path) -> None:
    for name in ("none", "x" * 300):
        with pytest.raises(UserError, match="is not a folder of results"):
            CliRunner().invoke(app, ["watch", str(tmp_path / name)], catch_exceptions=False)


def test_further_runs_of_the_same_command_are_waited_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Trials are done, and a moment later the results begin."""
    with subprocess.Popen(["sleep", "60"]) as process:
        trials, results = (replace(Command.of(process.pid, runs=1), began=began) for began in (1.0, 2.0))

        def write(seed: int, state: str, command: Command) -> None:
            progress = Progress("ssgd", seed, state)  # type: ignore[arg-type]
            report = Report(progress, [], 120.0, "accuracy", command, time.time())
            (begun(tmp_path, seed=seed).path / FILE).write_text(json.dumps(asdict(report)))

        write(1001, "training", trials)
        happens = iter([(1001, "done", trials), (1, "training", results), (1, "failed", results)])
        monkeypatch.setattr("testbed.commands.watch.time.sleep", lambda _: write(*next(happens)))
        watched = CliRunner().invoke(app, ["watch", str(tmp_path)])
        process.kill()
    assert "ssgd seed 1: training" in watched.output
    assert next(happens, None) is None
