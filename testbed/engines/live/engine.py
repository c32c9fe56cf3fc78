"""The live engine: real packets, real computing, real time, one run after the other."""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from testbed.compute.service import ComputeService
from testbed.engines.emulated.engine import EmulatingEngine
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.host.cleanup import Leftover
from testbed.engines.live.cleanup import NoDocker, left_containers
from testbed.engines.live.run_process import Session
from testbed.record.run_dir import InUse, RunFolder
from testbed.spec.run import RunSpec
from testbed.workload.backends.base import slow_imports

LOADED_WITHIN = 60.0
"""seconds for the evaluating process to load; if it needs longer, it is waited for later."""
LOCK = "\0wan-testbed.live"
"""A socket's name that only one process of a machine can have at a time; it is free again when the process ends."""


@contextmanager
def alone_in_real_time() -> Iterator[None]:
    """Let no other command run in real time here meanwhile. InUse if one does: they would slow each other down."""
    with socket.socket(socket.AF_UNIX) as lock:
        try:
            lock.bind(LOCK)
        except OSError:
            raise InUse("another command is running in real time on this machine; wait until it ends") from None
        yield


class LiveEngine(EmulatingEngine):
    """Carries out runs on this machine's own kernel."""

    def run(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> int:
        """Carry out every run. InUse if another command runs in real time here."""
        with alone_in_real_time():
            return super().run(work)

    def _leftovers(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> Iterator[Leftover]:
        if any(run.container is not None for run, _ in work):
            with suppress(NoDocker):  # the run itself reports that
                yield from left_containers()

    def _concurrency(self, runs: Sequence[RunSpec]) -> int:
        return 1  # two would slow each other down, and real time does not wait

    def _service(self, runs: Sequence[RunSpec]) -> ComputeService:
        """Start a service that only evaluates, on idle processor time. Let it load first, or it would disturb a run."""
        service = ComputeService(1, slow_imports(runs), idle=True)
        select.select(service.sockets, [], [], LOADED_WITHIN)
        return service

    def _new_process(self, name: str, others: Sequence[RunProcess]) -> RunProcess:
        return Session(name)
