"""The sim engine as the command uses it: a process per run, folders, byte-identical records."""

from __future__ import annotations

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
from testbed.engines.sim.forkserver import FORKED, start_server
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.record.tables import TABLES
from testbed.spec.run import AlgorithmChoice, RunSpec
from tests.virtual.small import scenes, small

SCRIPT = """
import sys
from pathlib import Path
from testbed.engines.sim.engine import SimEngine
from testbed.record.run_dir import RunFolder
from tests.sim.engine.test_engine import busy
if __name__ == "__main__":
    sys.exit(SimEngine(lambda progress: None).run([(run, RunFolder.of(Path(sys.argv[1]), run)) for run in busy()]))
"""


def busy() -> list[RunSpec]:
    """Runs of a server, and of exchanges, pulls and groups among peers."""
    return [small("fedavg", engine="sim"), scenes("awkward_sharing", 330, engine="sim")]


@pytest.mark.parametrize("number", range(2))
@pytest.mark.parametrize("name", sorted(TABLES))
def test_records_are_equal_to_the_last_byte_whatever_the_hash_seed(
    twice: list[list[RunFolder]], name: str, number: int
) -> None:
    first, second = (folders[number].table(name).read_bytes() for folders in twice)
    assert first == second


@pytest.fixture(scope="module")
def twice(tmp_path_factory: pytest.TempPathFactory) -> list[list[RunFolder]]:
    """The same runs in two processes with different hash seeds."""
    found = []
    for seed in ("1", "77"):
        folder = tmp_path_factory.mktemp(f"hash{seed}")
        (folder / "script.py").write_text(SCRIPT)
        environment = {**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": str(Path(__file__).resolve().parents[3])}
        subprocess.run(
            [sys.executable, str(folder / "script.py"), str(folder)], env=environment, check=True, timeout=120
        )
        found.append([RunFolder.of(folder, run) for run in busy()])
    assert all(folder.done for folders in found for folder in folders)
    return found


def tell_whether_interrupts_are_blocked(pipe: Connection) -> None:
    pipe.send(signal.SIGINT in signal.pthread_sigmask(signal.SIG_BLOCK, []))


def test_an_interrupt_cannot_end_a_new_process_before_it_can_ignore_it() -> None:
    start_server([])
    ours, theirs = FORKED.Pipe(duplex=False)
    process = FORKED.Process(target=tell_whether_interrupts_are_blocked, args=(theirs,))
    process.start()
    assert ours.poll(60) and ours.recv() is True
    process.join()


def test_a_stopped_and_continued_command_goes_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """For the command, a pause is a clock that jumps between two turns of its loop."""
    shown: list[Progress] = []
    clock = time.monotonic

    def show(progress: Progress) -> None:
        shown.append(progress)
        if progress.state == "starting":
            monkeypatch.setattr(time, "monotonic", lambda: clock() + 100_000)

    run = small("ssgd", engine="sim")
    assert SimEngine(show, limit=1000).run([(run, RunFolder.of(tmp_path, run))]) == 0
    assert shown[-1].state == "done"
    assert shown[-1].machine_seconds < 1000


def test_a_run_that_fails_says_why_and_does_not_take_the_other_along(tmp_path: Path) -> None:
    good = small("ssgd", engine="sim")
    wild = dataclasses.replace(good.workload, lr=1e30)
    bad = dataclasses.replace(good, workload=wild, algorithm=AlgorithmChoice("ssgd", "bad", {}))
    shown: list[Progress] = []
    work = [(run, RunFolder.of(tmp_path, run)) for run in (bad, good)]
    assert SimEngine(shown.append).run(work) == 1
    assert work[1][1].done and "the loss is nan" in (work[0][1].failure or "")
    assert {(progress.label, progress.state) for progress in shown} >= {("bad", "failed"), ("ssgd", "done")}
