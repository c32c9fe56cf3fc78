"""Guests that follow the wall clock, for testing the live engine if the host kernel lacks required features.

A guest has one CPU, system calls cost about 20 microseconds, and page faults cost more, so only small experiments are
feasible.
"""

import os
import select
from contextlib import closing, suppress
from pathlib import Path

from testbed.engines.emulated.status import RESULTS_DIR
from testbed.engines.virtual.guest import GUEST_ENV, Guest
from testbed.paths import PACKAGE


class GuestCommandError(Exception):
    """A command in a guest failed or timed out. The message includes the tail of its output."""


class RealTimeGuest(Guest):
    """A wall-clock guest with enough memory for several PyTorch processes."""

    clock_options = ()
    memory = 3072

    def __init__(self, name: str, kernel: Path) -> None:
        super().__init__(name, kernel, core=max(os.sched_getaffinity(0)))
        self.init_env = {**GUEST_ENV, "HOME": str(Path.home()), "TERM": "dumb"}

    def raise_priority(self) -> None:
        """Switch the guest to SCHED_FIFO if permitted, because preemption would distort its timing."""
        with suppress(PermissionError):
            os.sched_setscheduler(self.pid, os.SCHED_FIFO, os.sched_param(1))


def run_live(kernel: Path, experiment: Path, results: Path, timeout: float) -> str:
    """Execute `testbed run --engine live` in a guest, writing to the directory `results`, and return its output.

    The guest can access all host files except those below /dev/shm and /run.

    Raises:
        GuestCommandError: If the command fails or takes more than `timeout` seconds.
    """
    arguments = ["run", str(experiment.resolve()), "--engine", "live", "--keep-going", "--results", str(RESULTS_DIR)]
    config = {"results": str(results.resolve()), "script": str(PACKAGE / "__main__.py"), "arguments": arguments}
    with closing(RealTimeGuest("live", kernel)) as guest:
        guest.boot("script", config, seed=1)
        guest.raise_priority()
        pidfd = guest.open_pidfd()
        try:
            exited = bool(select.select([pidfd], [], [], timeout)[0])
        finally:
            os.close(pidfd)
        if not exited or any(report["state"] == "failed" for report in guest.read_status()):
            raise GuestCommandError(f"{'failed' if exited else f'timed out after {timeout:g} s'}\n{guest.tail(40)}")
        return guest.console_log.read_text()
