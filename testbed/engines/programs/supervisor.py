"""Programs under way, as the command sees them: start their network, pass on what they write, enforce the limits."""

from __future__ import annotations

import os
import select
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from testbed.engines.emulated.workdirs import refuse_spaces
from testbed.engines.live.program_session import ProgramSession
from testbed.engines.programs.launch_env import Program
from testbed.engines.virtual.engine import PinnedGuest
from testbed.engines.virtual.guest import compile_project
from testbed.images.image import unpacked
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain

TICK = 0.1
"""seconds between looks at the guest's console."""


class ProgramGuest(PinnedGuest):
    """A guest for programs that know nothing of it."""

    clock = (
        "time-travel=inf-cpu",
        "time-travel-start=1790000000000000000",  # 2026: certificates and some programs refuse another decade
        "patience=10",  # milliseconds; see guest.patch
    )


@dataclass(frozen=True)
class Line:
    """A line that a program has written."""

    name: str
    """of the process, which is its host's if no other runs there."""
    time: float
    """virtual seconds since the programs started."""
    text: str
    error: bool
    """Whether it was written to standard error."""


@dataclass
class Outcome:
    """How the programs ended."""

    codes: dict[str, int] = field(default_factory=dict)
    """Exit codes by process, negative for signals; who still ran at the end is missing."""
    times: dict[str, float] = field(default_factory=dict)
    """virtual seconds at which each ended."""
    running: list[str] = field(default_factory=list)
    """Processes that have not ended, but for services."""
    sent: int | None = None
    """bytes that crossed the links between sites; None if the machine's time was up before the end."""
    time: float = 0.0
    """virtual seconds from the start until the last report."""
    sent_so_far: int = 0
    """bytes, as in `sent`, until then."""
    fault: str = ""
    """What ended the guest early."""


class RunningPrograms:
    """Programs on the network of a run, at most until its horizon and for `limit` seconds of this machine."""

    def __init__(
        self, kernel: Path | None, limit: float, show: Callable[[Line], None], taken: Sequence[int] = ()
    ) -> None:
        """`taken` are the cores of the guests beside it. Without a `kernel` for guests it is this machine's own."""
        self.outcome = Outcome()
        self.guest = ProgramGuest("programs", kernel, taken) if kernel else ProgramSession("programs")
        self._show, self._limit, self._until = show, limit, time.monotonic() + limit
        self._awaited: list[str] = []
        self._pidfd = -1

    def start(
        self, run: RunSpec, programs: Sequence[Program], folder: str, results: Path | None = None,
        keep_going: bool = False,
    ) -> None:  # fmt: skip
        """Boot the guest, where the programs run in `folder`. `results` is the folder for records, if any are kept."""
        self._awaited = [process.name for program in programs if not program.service for process in program.processes]
        order = {
            "run": to_plain(run), "plan": to_plain(self.guest.plan(run)), "folder": folder,
            "programs": to_plain(list(programs)), "results": str(results or self.guest.folder),
            "recorded": results is not None, "keep_going": keep_going,
            "image": None if run.container is None else str(unpacked(run.container.image).root),
        }  # fmt: skip
        if isinstance(self.guest, ProgramGuest):
            self.guest.size_for(run)
        self.guest.boot("programs", order, run.seed)
        self._pidfd = self.guest.pidfd()

    def over(self, wait: float) -> bool:
        """Pass on what has happened within the next `wait` seconds, and return whether the guest is to be closed."""
        ended = bool(select.select([self._pidfd], [], [], wait)[0])
        for report in self.guest.lines():
            _take(report, self.outcome, self._show)
        out_of_time = not ended and time.monotonic() >= self._until
        if (ended or out_of_time) and self.outcome.sent is None:
            self.outcome.running = [name for name in self._awaited if name not in self.outcome.codes]
            self.outcome.fault = self.outcome.fault or (self.guest.exit_reason() if ended else self._out_of_time())
        return ended or out_of_time

    def leave_out(self, pause: float) -> None:
        """Let the limit not count these last seconds, in which the command was stopped."""
        self._until += pause

    def close(self) -> None:
        """End the guest, if it still runs."""
        if self._pidfd >= 0:
            os.close(self._pidfd)
            self._pidfd = -1
        self.guest.close()

    def _out_of_time(self) -> str:
        fault = f"{self._limit:g} s of this machine are over. The virtual clock stands still while a program runs"
        return f"{fault} in a loop without ever waiting; if it only needs more time, raise --limit"


def run_programs(
    kernel: Path, run: RunSpec, programs: Sequence[Program], folder: str, *, limit: float, show: Callable[[Line], None]
) -> Outcome:
    """Run programs to their end, without any records."""
    refuse_spaces(kernel)
    compile_project()
    running = RunningPrograms(kernel, limit, show)
    try:
        running.start(run, programs, folder)
        while not running.over(TICK):
            pass
    finally:
        running.close()
    return running.outcome


def _take(report: dict[str, Any], outcome: Outcome, show: Callable[[Line], None]) -> None:
    state = report.pop("state")
    if state == "written":
        for line in report.pop("text").split("\n"):
            show(Line(**report, text=line))
    elif state == "ended":
        outcome.codes[report["name"]] = report["code"]
        outcome.times[report["name"]] = report["time"]
    elif state == "progress":
        outcome.time, outcome.sent_so_far = report["time"], report["sent"]
    elif state == "over":
        outcome.sent, outcome.running, outcome.time = report["sent"], report["running"], report["time"]
        outcome.fault = "the virtual time is over" if report["running"] else ""
    elif state == "failed":
        outcome.fault = report["reason"]
