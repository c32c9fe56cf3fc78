"""Tests of the scheduler, using handles without processes."""

import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from testbed.compute.service import ComputeServiceError
from testbed.engines.scheduler import ProgressCallback, RunHandle, schedule_runs
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from tests.support.result_factory import make_run_spec
from tests.support.timeout import TIMEOUT

ERRORS = {"bad_poll": ValueError("poll"), "dead_service": ComputeServiceError("killed"), "ctrl_c": KeyboardInterrupt()}


class FakeRun(RunHandle):
    """A run whose behaviour is selected by the name of its directory."""

    def __init__(self, run: RunSpec, run_dir: RunDir, running: Sequence[RunHandle]) -> None:
        super().__init__(run, run_dir)
        self.name = run_dir.path.name
        assert len(running) < 2

    def start(self) -> None:
        self.run_dir.path.mkdir()
        if self.name == "bad_start":
            raise OSError("start")
        self.updates.append(Progress(self.name, 1, "starting"))

    def poll(self, readable: bool) -> None:
        if self.name in ERRORS:
            raise ERRORS[self.name]
        if self.name == "ok":
            self.run_dir.finish()
            self.finished = True

    def time_out(self, timeout: float) -> None:
        self.fail(f"timeout {timeout}")

    def fail(self, reason: str) -> None:
        self.run_dir.fail(reason.splitlines()[0])
        self.finished = True

    def close(self) -> None:
        (self.run_dir.path / "closed").touch(exist_ok=False)


def schedule(root: Path, *names: str, timeout: float = TIMEOUT, on_progress: ProgressCallback = lambda _: None) -> int:
    work = [(make_run_spec("ssgd", 1), RunDir(root / name)) for name in names]
    return schedule_runs(work, FakeRun, on_progress, 2, timeout)


def read_failures(root: Path) -> dict[str, str]:
    return {path.parent.name: path.read_text().strip() for path in root.glob("*/FAILED")}


def test_isolates_errors_and_timeouts(tmp_path: Path) -> None:
    assert schedule(tmp_path, "bad_start", "hung", "bad_poll", "ok", timeout=0.3) == 3
    expected = {"bad_start": "OSError: start", "hung": "timeout 0.3", "bad_poll": "ValueError: poll"}
    assert read_failures(tmp_path) == expected
    assert len(list(tmp_path.glob("*/closed"))) == 4


def test_interrupt_fails_only_active_runs(tmp_path: Path) -> None:
    with pytest.raises(KeyboardInterrupt):
        schedule(tmp_path, "hung", "ctrl_c", "ok")
    assert read_failures(tmp_path) == dict.fromkeys(("hung", "ctrl_c"), "interrupted: KeyboardInterrupt")
    assert len(list(tmp_path.glob("*/closed"))) == 2


def test_callback_error_propagates(tmp_path: Path) -> None:
    def on_progress(progress: Progress) -> None:
        raise BrokenPipeError

    with pytest.raises(BrokenPipeError):
        schedule(tmp_path, "hung", "ok", on_progress=on_progress)
    assert read_failures(tmp_path) == {"hung": "interrupted: BrokenPipeError"}


def test_dead_service_fails_queued_runs(tmp_path: Path) -> None:
    assert schedule(tmp_path, "hung", "dead_service", "ok") == 3
    assert read_failures(tmp_path)["ok"] == "not started: the compute service died: killed"


@pytest.mark.parametrize("stage", ["start", "close"])
def test_slow_call_does_not_make_a_later_run_negative(
    stage: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Blocking for 11 s looks like a suspension, which must not be deducted from a run that starts afterwards."""
    clock, elapsed = [0.0], []
    monkeypatch.setattr(time, "monotonic", lambda: clock[0])
    monkeypatch.setattr("testbed.system.suspension._read_runnable_time", lambda: 0.0)

    class SlowRun(FakeRun):
        def start(self) -> None:
            clock[0] += 11 if stage == "start" else 0
            self.start_time, self.num_polls = clock[0], 0  # the sim engine excludes its start-up

        def poll(self, readable: bool) -> None:
            clock[0] += 1
            self.num_polls += 1
            self.finished = self.num_polls == 2

        def close(self) -> None:
            elapsed.append(self.elapsed)
            clock[0] += 11 if stage == "close" else 0

    work = [(make_run_spec("ssgd", seed), RunDir(tmp_path / str(seed))) for seed in (1, 2)]
    schedule_runs(work, SlowRun, lambda _: None, 1, 60, lambda _: [])
    assert elapsed == [2, 2]


def test_worker_in_a_long_job_is_not_idle(tmp_path: Path, caplog) -> None:
    handle = FakeRun(make_run_spec("ssgd", 1), RunDir(tmp_path), [])
    for minute in range(6):
        state = {"time": 1000 * minute, "machine_seconds": 60 * minute, "is_computing": minute <= 3}
        handle.check_activity(Progress("ssgd", 1, "training", **state))
        assert len(caplog.records) == (minute == 5)


def test_idle_run_warns_once_and_explains_its_timeout(tmp_path: Path, caplog) -> None:
    handle = FakeRun(make_run_spec("ssgd", 1), RunDir(tmp_path), [])
    for minute, samples in enumerate([8, 16, 24, 24, 24, 24]):
        state = {"time": 1000 * minute, "machine_seconds": 60 * minute, "samples": {"w1": samples}}
        handle.check_activity(Progress("ssgd", 1, "training", fraction=minute / 10_000, **state))
        assert len(caplog.records) == (minute >= 4)
    assert "for 3000 virtual seconds" in handle.describe_timeout(300)
