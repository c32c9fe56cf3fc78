"""Runs experiments on the simulated network: one process per run, as many at once as there are cores.

The processes are forked from one that has imported what they need. Any error in a run ends up in its FAILED file; no
process outlives the command.
"""

from __future__ import annotations

import os
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from multiprocessing.connection import Connection, wait
from multiprocessing.context import ForkServerProcess
from types import ModuleType
from typing import Any

from testbed.calibration.unsupported import KEY, left_out
from testbed.engines.host.signals import defer_signals
from testbed.engines.host.suspension import Pauses, beyond_limit
from testbed.engines.inputs import describe_inputs
from testbed.engines.sim.forkserver import FORKED, start_server
from testbed.engines.sim.process import carry_out
from testbed.record.progress import Progress, State
from testbed.record.provenance.environment import environment
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec

TICK = 0.2
"""seconds between checks of the time limit."""
KEEPING = 30.0
"""seconds in which a run that is stopped writes its records."""

Work = tuple[RunSpec, RunFolder]


@dataclass
class _Running:
    """A run in its process."""

    run: RunSpec
    folder: RunFolder
    process: ForkServerProcess
    began: float
    """seconds of the monotonic clock; later by all pauses since then."""
    last: Progress
    """the latest report."""

    def stop(self, reason: str) -> None:
        """Kill the process if it is still running. The run fails with `reason` unless it has ended by itself."""
        self.process.kill()
        self.process.join()
        if not self.folder.done and self.folder.failure is None:
            self.folder.fail(reason)


@contextmanager
def _without_the_script() -> Iterator[None]:
    """Keep processes started in the body from importing the caller's script, which may lack a `__main__` guard.

    multiprocessing imports it for the functions that it defines; without a guard it would start everything again.
    """
    script, sys.modules["__main__"] = sys.modules["__main__"], ModuleType("__main__")
    try:
        yield
    finally:
        sys.modules["__main__"] = script


class SimEngine:
    """Carries out runs; `show` is called with the progress of each."""

    def __init__(self, show: Callable[[Progress], None], *, at_once: int | None = None, limit: float = 3600.0) -> None:
        self._show, self._limit = show, limit
        self._at_once = at_once or len(os.sched_getaffinity(0))
        self._pauses = Pauses()

    def run(self, work: Sequence[Work]) -> int:
        """Carry out all runs and return how many failed.

        Every run that was started leaves DONE or FAILED in its folder, even if this is interrupted.
        """
        start_server(run for run, _ in work)
        waiting = deque(work)
        running: dict[Connection, _Running] = {}
        self._pauses.since_last_turn()
        try:
            while waiting or running:
                while waiting and len(running) < self._at_once:
                    self._begin(running, *waiting.popleft())
                self._poll(running)
        except BaseException as error:
            with defer_signals():
                for job in running.values():
                    job.stop(f"interrupted: {type(error).__name__} {error}")
            for job in running.values():  # afterwards, as `show` may be what fails
                self._report_end(job)
            raise
        return sum(not folder.done for _, folder in work)

    def _begin(self, running: dict[Connection, _Running], run: RunSpec, folder: RunFolder) -> None:
        first = Progress(run.title, run.seed, "starting")
        provenance = {**environment(None, run.algorithm), **describe_inputs(run), KEY: left_out(run)}
        with defer_signals():  # every process needs its entry in `running`, and every folder its DONE or FAILED
            folder.begin(run, provenance)
            ours, theirs = FORKED.Pipe(duplex=False)
            process = FORKED.Process(target=carry_out, args=(run, folder, theirs), daemon=True)
            with _without_the_script():
                process.start()
            theirs.close()
            running[ours] = _Running(run, folder, process, time.monotonic(), first)
        self._show(first)

    def _poll(self, running: dict[Connection, _Running]) -> None:
        """Handle reports, processes that have ended, and runs over the time limit."""
        for pipe in wait(list(running), TICK):
            assert isinstance(pipe, Connection)
            job = running[pipe]
            try:
                report = pipe.recv()
            except EOFError:
                job.process.join()
                self._end(running, pipe, f"the run's process exited with code {job.process.exitcode}")
            else:
                self._report(job, report)
        pause = self._pauses.since_last_turn()
        for pipe, job in list(running.items()):
            job.began += pause
            if time.monotonic() - job.began > self._limit:
                job.process.terminate()  # which lets it keep its records
                job.process.join(KEEPING)
                self._end(running, pipe, beyond_limit(self._limit))

    def _end(self, running: dict[Connection, _Running], pipe: Connection, reason: str) -> None:
        job = running[pipe]
        job.stop(reason)
        del running[pipe]
        pipe.close()
        self._report_end(job)

    def _report(self, job: _Running, report: dict[str, Any]) -> None:
        label, seed = job.run.title, job.run.seed
        job.last = Progress(label, seed, "training", machine_seconds=time.monotonic() - job.began, **report)
        self._show(job.last)

    def _report_end(self, job: _Running) -> None:
        reason = job.folder.outcome
        state: State = "failed" if reason else "done"
        detail = reason.partition("\n")[0]
        seconds = time.monotonic() - job.began
        self._show(replace(job.last, state=state, detail=detail, machine_seconds=seconds))
