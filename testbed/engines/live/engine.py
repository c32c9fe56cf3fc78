"""The live engine: emulation on the host kernel in real time, one run at a time."""

import select
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from testbed.compute.service import ComputeService
from testbed.engines.cleanup import Orphan
from testbed.engines.emulated.engine import EmulationEngine
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.live.cleanup import DockerUnavailableError, find_orphaned_containers
from testbed.engines.live.run_process import Session
from testbed.engines.scheduler import WorkItem
from testbed.record.run_dir import DirectoryLockedError
from testbed.spec.run import RunSpec
from testbed.workload.backends.base import list_slow_imports

LOAD_TIMEOUT = 60.0
"""Seconds to wait for the evaluator to load before starting anyway."""
LOCK_ADDRESS = "\0wan-testbed.live"
"""Abstract socket address that serves as a host-wide lock. It is released when its owner exits."""


@contextmanager
def lock_host() -> Iterator[None]:
    """Hold the host-wide lock that prevents concurrent real-time runs. Fail if the lock is already held."""
    with socket.socket(socket.AF_UNIX) as lock:
        try:
            lock.bind(LOCK_ADDRESS)
        except OSError:
            message = "another command is running in real time on this machine; wait for it to finish"
            raise DirectoryLockedError(message) from None
        yield


class LiveEngine(EmulationEngine):
    """Engine that executes runs on the host kernel."""

    def run(self, work: Sequence[WorkItem]) -> int:
        with lock_host():
            return super().run(work)

    def _find_orphans(self, runs: Sequence[RunSpec]) -> Iterator[Orphan]:
        if any(run.container is not None for run in runs):
            with suppress(DockerUnavailableError):  # reported when the run starts
                yield from find_orphaned_containers()

    def _get_max_jobs(self, runs: Sequence[RunSpec]) -> int:
        return 1  # parallel runs would distort each other's timing

    def _start_service(self, runs: Sequence[RunSpec], jobs: int) -> ComputeService:
        """Start an evaluation-only service at idle priority, and let it load before any timing is measured."""
        is_custom = any(run.workload.functions for run in runs)
        service = ComputeService(
            1, list_slow_imports(runs), idle=True, arithmetic=runs[0].torch.arithmetic, record_opens=is_custom
        )
        select.select(service.sockets, [], [], LOAD_TIMEOUT)
        return service

    def _create_process(self, name: str, run: RunSpec, running: Sequence[RunProcess]) -> RunProcess:
        return Session(name)
