"""Tests of timeouts and interrupts, including cleanup and resumption."""

import dataclasses
import multiprocessing
import os
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir, lock_experiment
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.system.signals import defer_signals
from tests.support.small_runs import make_small_run

ROOT = Path(__file__).resolve().parents[2]
WARNINGS = "The untrained model meets the target (test accuracy 17.5%); use a harder target or another metric\n"
INTERRUPTED = "interrupted; finished runs are kept. Rerun the command to resume\n"
KEPT = (
    "The unfinished curve is in results/x/{}/seed=1/metrics.parquet; a rerun starts that run again, and replaces it\n"
)

BLOCKING_ALGORITHM = '''\
"""Create a marker file and block while the gate file exists, except in the smoke test."""

import sys
import time
from pathlib import Path

from testbed.api import Algorithm, Node, NoHyper

GATE = Path(__file__).with_name("gate")


class Stuck(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        while GATE.exists() and "smoke_test" not in sys.argv[0]:
            GATE.with_name("entered").touch()
            time.sleep(0.01)
'''

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, ./stuck.py]
seeds: [1, 2]
horizon: {time: 2 s, evaluate_every: 1 s, target: 10%}
engine: sim
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """An experiment whose second run blocks while the gate file exists."""
    (tmp_path / "stuck.py").write_text(BLOCKING_ALGORITHM)
    (tmp_path / "gate").touch()
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    return tmp_path


def make_blocking_run(project: Path, seed: int = 1) -> tuple[RunSpec, RunDir]:
    choice = AlgorithmConfig("stuck", "stuck", {}, str(project / "stuck.py"))
    run = dataclasses.replace(make_small_run(seed=seed, engine="sim"), algorithm=choice)
    return run, RunDir.for_run(project / "results", run)


def wait_for(condition: Callable[[], bool]) -> None:
    """Poll a condition for about a minute, and fail if it stays false."""
    for _ in range(6000):
        if condition():
            return
        time.sleep(0.01)
    raise AssertionError("timed out")


def has_exited(pid: int) -> bool:
    return not Path(f"/proc/{pid}").exists()


def test_timeout_keeps_partial_results(tmp_path: Path) -> None:
    short = make_small_run(engine="sim")  # it starts the fork server, which would otherwise count towards the timeout
    assert SimEngine(lambda progress: None).run([(short, RunDir(tmp_path / "short"))]) == 0
    run = dataclasses.replace(short, horizon=Horizon(time=100_000, evaluate_every=1, target=0.8))
    run_dir = RunDir.for_run(tmp_path, run)
    updates: list[Progress] = []
    assert SimEngine(updates.append, timeout=6.0).run([(run, run_dir)]) == 1
    assert run_dir.failure == "timed out after 6 s of wall-clock time; increase --timeout\n"
    times = pd.read_parquet(run_dir.table_path("metrics"))["time"]
    assert times.is_monotonic_increasing and 1 < times.max() < 100_000
    assert updates[-1].scored >= times.iloc[-2]  # the signal may interrupt the recording of the last score
    assert pd.read_parquet(run_dir.table_path("messages"))["arrived"].max() > 1


def test_timeout_kills_blocked_run(project: Path) -> None:
    updates: list[Progress] = []
    pids: list[int] = []

    def on_progress(progress: Progress) -> None:
        updates.append(progress)
        pids.extend(process.pid or 0 for process in multiprocessing.active_children())

    run, run_dir = make_blocking_run(project)
    assert SimEngine(on_progress, timeout=1.0).run([(run, run_dir)]) == 1
    assert run_dir.failure == "timed out after 1 s of wall-clock time; increase --timeout\n"
    assert not run_dir.done
    assert [(update.state, update.detail) for update in updates] == [
        ("starting", ""),
        ("failed", "timed out after 1 s of wall-clock time; increase --timeout"),
    ]
    assert pids
    wait_for(lambda: all(map(has_exited, pids)))


@pytest.mark.parametrize("max_errors", [1, 99])
def test_callback_error_aborts_all_runs(project: Path, max_errors: int) -> None:
    """The callback may raise again during the abort, as it does after a terminal hangup."""
    pids: set[int] = set()
    num_errors = 0

    def on_progress(progress: Progress) -> None:
        nonlocal num_errors
        pids.update(process.pid or 0 for process in multiprocessing.active_children())
        if len(pids) == 2 and num_errors < max_errors:
            num_errors += 1
            raise KeyboardInterrupt("enough")

    work = [make_blocking_run(project, seed) for seed in (1, 2, 3)]
    with pytest.raises(KeyboardInterrupt, match="enough"):
        SimEngine(on_progress, jobs=2).run(work)
    assert [run_dir.failure for _, run_dir in work] == [*["interrupted: KeyboardInterrupt enough\n"] * 2, None]
    assert not work[2][1].path.exists()  # never started
    wait_for(lambda: all(map(has_exited, pids)))
    assert multiprocessing.active_children() == []


class Command:
    """A `testbed run x.yaml` process in its own process group, like a shell job."""

    def __init__(self, project: Path) -> None:
        self._marker = str(uuid.uuid4())
        self._process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.without_report", "run", "x.yaml", "--jobs", "1"],
            cwd=project, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True,
            env={**os.environ, "PYTHONPATH": str(ROOT), "MARK": self._marker},
        )  # fmt: skip

    def interrupt(self, signum: signal.Signals, to_group: bool) -> None:
        """Signal the process group, like Ctrl-C, or only the main process, like `kill`."""
        if to_group:
            os.killpg(self._process.pid, signum)
        else:
            self._process.send_signal(signum)

    def wait(self) -> tuple[int, str]:
        """Wait for the process and return its exit code and stderr."""
        _, stderr = self._process.communicate(timeout=120)
        return self._process.returncode, stderr

    def list_processes(self) -> list[int]:
        """Return the PIDs of the command and its descendants, including reparented ones."""
        pids = []
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit():
                try:
                    environment = (entry / "environ").read_bytes()
                except OSError:
                    continue  # the process exited or belongs to another user
                if self._marker.encode() in environment:
                    pids.append(int(entry.name))
        return pids


@pytest.mark.parametrize(
    ("signum", "to_group", "reason"),
    [
        (signal.SIGINT, True, "interrupted: KeyboardInterrupt\n"),
        (signal.SIGTERM, False, "interrupted: KeyboardInterrupt signal 15\n"),
        (signal.SIGHUP, True, "interrupted: KeyboardInterrupt signal 1\n"),
    ],
)
def test_resumes_after_interrupt(project: Path, signum: signal.Signals, to_group: bool, reason: str) -> None:
    run_dirs = {(label, seed): RunDir(project / "results" / "x" / label / f"seed={seed}")
              for label in ("ssgd", "stuck") for seed in (1, 2)}  # fmt: skip
    first = Command(project)
    wait_for((project / "entered").exists)
    first.interrupt(signum, to_group)
    code, stderr = first.wait()
    notes, _, command = stderr.partition("Partial result, from 1 of 4 runs (1 of 2 algorithms): ")
    assert (code, notes) == (130, WARNINGS + INTERRUPTED + KEPT.format("stuck"))
    assert command.endswith("testbed report results/x\n")
    assert len(pd.read_parquet(run_dirs["stuck", 1].table_path("metrics")))
    wait_for(lambda: first.list_processes() == [])
    assert run_dirs["ssgd", 1].done
    assert run_dirs["stuck", 1].failure == reason and not run_dirs["stuck", 1].done
    assert [run_dirs[label, 2].path.exists() for label in ("ssgd", "stuck")] == [False, False]
    with lock_experiment(project / "results" / "x"):
        pass  # the lock was released

    mtimes = {path: path.stat().st_mtime_ns for path in run_dirs["ssgd", 1].path.iterdir()}
    (project / "gate").unlink()
    second = Command(project)
    assert second.wait() == (0, WARNINGS)
    assert all(run_dir.done and run_dir.failure is None for run_dir in run_dirs.values())
    assert {path: path.stat().st_mtime_ns for path in run_dirs["ssgd", 1].path.iterdir()} == mtimes
    wait_for(lambda: second.list_processes() == [])


def test_interrupt_during_startup_exits_cleanly(project: Path) -> None:
    command = Command(project)
    run_dir = RunDir(project / "results" / "x" / "ssgd" / "seed=1")
    wait_for((run_dir.path / "spec.yaml").exists)  # the run's process is starting
    command.interrupt(signal.SIGINT, to_group=True)
    outcome = command.wait()
    kept = KEPT.format("ssgd") if run_dir.table_path("metrics").exists() else ""
    assert outcome == (130, WARNINGS + INTERRUPTED + kept)
    assert run_dir.failure == "interrupted: KeyboardInterrupt\n"
    wait_for(lambda: command.list_processes() == [])


def test_sigkill_leaves_no_orphans(project: Path) -> None:
    """The blocked run would never exit by itself."""
    command = Command(project)
    wait_for((project / "entered").exists)
    command.interrupt(signal.SIGKILL, to_group=False)
    assert command.wait() == (-signal.SIGKILL, WARNINGS)
    wait_for(lambda: command.list_processes() == [])


def test_defer_signals_delays_interrupt() -> None:
    events = []
    with pytest.raises(KeyboardInterrupt), defer_signals():
        os.kill(os.getpid(), signal.SIGINT)
        events.append("completed")
    assert events == ["completed"]
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    assert signal.SIGINT not in signal.pthread_sigmask(signal.SIG_BLOCK, [])
