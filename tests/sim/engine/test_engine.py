"""Tests of the sim engine's process handling and reproducibility."""

import dataclasses
import os
import signal
import subprocess
import sys
import time
from multiprocessing.connection import Connection
from pathlib import Path

import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.engines.sim.startup.forkserver import MP_CONTEXT, start_server
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES
from testbed.spec.run import RunSpec
from tests.support.small_runs import make_scenario_run, make_small_run, write_failing_algorithm
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

SCRIPT = """
import sys
from pathlib import Path
from tests.sim.engine.test_engine import execute_runs
if __name__ == "__main__":
    sys.exit(execute_runs(Path(sys.argv[1])))
"""


def build_runs() -> list[RunSpec]:
    """Build a parameter server run and a run with exchanges, pulls and collectives."""
    return [make_small_run("fedavg", engine="sim"), make_scenario_run("exchanges", 330, engine="sim")]


def execute_runs(results: Path) -> int:
    return SimEngine(lambda progress: None).run([(run, RunDir.for_run(results, run)) for run in build_runs()])


@pytest.mark.parametrize("index", range(2))
@pytest.mark.parametrize("name", sorted(TABLES))
def test_results_are_independent_of_hash_seed(repeated_runs: list[list[RunDir]], name: str, index: int) -> None:
    first, second = (directories[index].table_path(name).read_bytes() for directories in repeated_runs)
    assert first == second


@pytest.fixture(scope="module")
def repeated_runs(tmp_path_factory: pytest.TempPathFactory) -> list[list[RunDir]]:
    """Run directories from two processes with different hash seeds."""
    run_dirs = []
    for seed in ("1", "77"):
        directory = tmp_path_factory.mktemp(f"hash{seed}")
        (directory / "script.py").write_text(SCRIPT)
        environment = {**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": str(Path(__file__).resolve().parents[3])}
        subprocess.run(
            [sys.executable, str(directory / "script.py"), str(directory)], env=environment, check=True, timeout=TIMEOUT
        )
        run_dirs.append([RunDir.for_run(directory, run) for run in build_runs()])
    assert all(directory.done for directories in run_dirs for directory in directories)
    return run_dirs


def report_sigint_blocked(pipe: Connection) -> None:
    pipe.send(signal.SIGINT in signal.pthread_sigmask(signal.SIG_BLOCK, []))


def test_child_starts_with_sigint_blocked() -> None:
    start_server([])
    reader, writer = MP_CONTEXT.Pipe(duplex=False)
    process = MP_CONTEXT.Process(target=report_sigint_blocked, args=(writer,))
    process.start()
    assert reader.poll(TIMEOUT) and reader.recv() is True
    process.join()


def test_suspension_does_not_count_towards_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Suspension is simulated by a clock jump between two scheduler iterations."""
    updates: list[Progress] = []
    clock = time.monotonic

    def on_progress(progress: Progress) -> None:
        updates.append(progress)
        if progress.state == "starting":
            monkeypatch.setattr(time, "monotonic", lambda: clock() + 100_000)

    run = make_small_run("ssgd", engine="sim")
    assert SimEngine(on_progress, timeout=1000).run([(run, RunDir.for_run(tmp_path, run))]) == 0
    assert updates[-1].state == "done"
    assert updates[-1].machine_seconds < 1000


def test_failed_run_is_reported_and_isolated(tmp_path: Path) -> None:
    good = make_small_run("ssgd", engine="sim")
    bad = dataclasses.replace(good, algorithm=write_failing_algorithm(tmp_path))
    updates: list[Progress] = []
    jobs = [(run, RunDir.for_run(tmp_path, run)) for run in (bad, good)]
    assert SimEngine(updates.append).run(jobs) == 1
    assert jobs[1][1].done and "ComputeError" in (jobs[0][1].failure or "")
    assert {(progress.label, progress.state) for progress in updates} >= {("bad", "failed"), ("ssgd", "done")}
