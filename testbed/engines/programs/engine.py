"""Programs of the user's own as runs of an experiment: each in a guest of its own, with its records in a folder."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from testbed.engines.emulated.workdirs import refuse_spaces
from testbed.engines.host.resources import cores
from testbed.engines.host.signals import defer_signals
from testbed.engines.host.suspension import Pauses
from testbed.engines.inputs import describe_inputs
from testbed.engines.live.engine import alone_in_real_time
from testbed.engines.programs.prepare import prepare
from testbed.engines.programs.records import ProgramRecords
from testbed.engines.programs.supervisor import TICK, RunningPrograms
from testbed.engines.virtual.capacity import max_parallel_runs
from testbed.engines.virtual.guest import compile_project
from testbed.record.progress import Progress, State
from testbed.record.provenance.environment import environment
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec


class ProgramEngine:
    """Carries out runs of programs, and passes the progress of each to `show`.

    Without a `kernel` for guests they go on this machine's own, one at a time.
    """

    def __init__(
        self,
        kernel: Path | None,
        show: Callable[[Progress], None],
        *,
        at_once: int | None,
        limit: float,
        keep_going: bool,
    ) -> None:
        """`limit` are the seconds of this machine that a run may take."""
        self._kernel, self._show, self._at_once = kernel, show, (at_once or cores()) if kernel else 1
        self._limit, self._keep_going = limit, keep_going

    def run(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> int:
        """Carry out every run, and return how many failed."""
        if self._kernel is None:
            with alone_in_real_time():
                return self._carry_out(work)
        refuse_spaces(self._kernel)
        compile_project()
        return self._carry_out(work)

    def _carry_out(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> int:
        waiting, running, pauses = deque(work), list[_Run](), Pauses()
        pauses.since_last_turn()
        jobs = min(self._at_once, max_parallel_runs([run for run, _ in work])) if work else 1
        try:
            while waiting or running:
                while waiting and len(running) < jobs:
                    taken = [one.programs.guest.core for one in running]
                    running.append(_Run(*waiting.popleft(), self._kernel, self._limit, self._show, taken))
                    running[-1].start(self._keep_going)
                pause = pauses.since_last_turn()
                for one in list(running):
                    one.programs.leave_out(pause)
                    if one.followed_to_end(TICK / len(running)):
                        running.remove(one)
        except BaseException as error:
            with defer_signals():
                for one in running:
                    one.fail(f"interrupted: {type(error).__name__} {error}")
            raise
        return sum(not folder.done for _, folder in work)


class _Run:
    """A run under way."""

    def __init__(
        self, run: RunSpec, folder: RunFolder, kernel: Path | None, limit: float, show: Callable[[Progress], None],
        taken: Sequence[int],
    ) -> None:  # fmt: skip
        self._run, self._folder, self._kernel, self._show = run, folder, kernel, show
        self._records = ProgramRecords(run, folder)
        self.programs = RunningPrograms(kernel, limit, self._records.add, taken)
        self._started = time.monotonic()

    def start(self, keep_going: bool) -> None:
        """Start the run."""
        run = self._run
        self._folder.begin(run, environment(self._kernel, run.algorithm) | describe_inputs(run))
        programs = prepare(run.algorithm.programs, run, run.algorithm.folder)
        self.programs.start(run, programs, run.algorithm.folder, self._folder.path.resolve(), keep_going)
        self._tell("booting")

    def followed_to_end(self, wait: float) -> bool:
        """Follow the run for some seconds, and return whether it has ended. Its folder says how."""
        try:
            return self._follow(wait)
        except OSError as error:  # such as a full disk; other runs go on
            self.fail(f"{type(error).__name__}: {error}")
            return True

    def _follow(self, wait: float) -> bool:
        over = self.programs.over(wait)
        if not over and not self._records.fault:
            self._tell("training" if self.programs.outcome.time else "booting")
            return False
        outcome = self.programs.outcome
        if fault := self._records.fault or self._records.failure(outcome):
            self.fail(fault)
            return True
        self.programs.close()
        self._records.finish(outcome)
        self._folder.finish()
        self._tell("done")
        return True

    def fail(self, reason: str) -> None:
        """End the run and mark it as failed. What it has recorded stays."""
        self.programs.close()
        with suppress(OSError, ValueError):
            self._records.finish(self.programs.outcome)
        self._folder.fail(f"{reason}\n\n{self._records.last_lines()}")
        self._tell("failed", reason.splitlines()[0])

    def _tell(self, state: State, detail: str = "") -> None:
        records, outcome = self._records, self.programs.outcome
        sent = outcome.sent or outcome.sent_so_far
        self._show(
            Progress(
                self._run.title, self._run.seed, state, outcome.time, records.score, sent,
                time.monotonic() - self._started, detail, scored=records.scored,
            )
        )  # fmt: skip
