"""Guests in real time: the same kernel, but its clock is the machine's.

It has everything that the live engine needs of a kernel, so the engine can be tried where the machine's own kernel
lacks some of it. A guest has one processor, and a system call costs some 20 microseconds, fresh memory more: that is
enough for small experiments only.
"""

from __future__ import annotations

import os
import select
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from testbed.engines.virtual.guest import FIXED, Guest
from testbed.engines.virtual.init import RESULTS
from testbed.paths import PACKAGE


class CommandFailed(Exception):
    """A command in a guest failed or timed out; the message has the end of its output."""


class RealTimeGuest(Guest):
    """A guest that computes as well, so that several of its processes load PyTorch."""

    clock = ()
    memory = 3072

    def __init__(self, name: str, kernel: Path) -> None:
        super().__init__(name, kernel, core=max(os.sched_getaffinity(0)))
        self.settings = {**FIXED, "HOME": str(Path.home()), "TERM": "dumb"}

    def take_precedence(self) -> None:
        """Give this guest priority over other processes, because its clock does not wait; if the caller may do so."""
        with suppress(PermissionError):
            os.sched_setscheduler(self.pid, os.SCHED_FIFO, os.sched_param(1))


def run_live(kernel: Path, experiment: Path, results: Path, limit: float) -> str:
    """Run `testbed run --engine live` in a guest, with its results in the folder `results`, and return its output.

    The guest sees the files of this machine, but none below /dev/shm and /run. CommandFailed if the command fails or
    takes more than `limit` seconds.
    """
    return _carry_out(kernel, results, ["run", str(experiment.resolve()), "--engine", "live", "--keep-going"], limit)


def _carry_out(kernel: Path, results: Path, arguments: Sequence[str], limit: float) -> str:
    guest = RealTimeGuest("live", kernel)
    try:
        script = PACKAGE / "__main__.py"
        order = {
            "results": str(results.resolve()), "script": str(script),
            "arguments": [*arguments, "--results", str(RESULTS)],
        }  # fmt: skip
        guest.boot("script", order, seed=1)
        guest.take_precedence()
        pidfd = guest.pidfd()
        try:
            ended = bool(select.select([pidfd], [], [], limit)[0])
        finally:
            os.close(pidfd)
        if not ended or any(report["state"] == "failed" for report in guest.lines()):
            raise CommandFailed(f"{'failed' if ended else f'timed out after {limit:g} s'}\n{guest.tail(40)}")
        return guest.console.read_text()
    finally:
        guest.close()
