"""The virtual engine: one guest per run, in parallel as far as CPUs and memory allow."""

from collections.abc import Sequence
from pathlib import Path

from testbed.compute.device import list_gpus
from testbed.compute.service import ComputeService
from testbed.engines.emulated.engine import DEFAULT_TIMEOUTS, EmulationEngine, Timeouts
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.scheduler import ProgressCallback, WorkItem
from testbed.engines.virtual.capacity import (
    choose_num_jobs,
    count_compute_processes,
    limit_jobs,
)
from testbed.engines.virtual.cpu_affinity import CoreLease
from testbed.engines.virtual.guest import Guest, compile_project
from testbed.spec.run import RunSpec
from testbed.system.workdirs import validate_guest_paths
from testbed.workload.backends.base import list_slow_imports


class PinnedGuest(Guest):
    """A guest pinned to one core, exclusively if enough cores are free."""

    core: int

    def __init__(self, name: str, kernel: Path, busy_cores: Sequence[int]) -> None:
        super().__init__(name, kernel)
        self._lease = CoreLease(busy_cores)
        self.core = self._lease.core

    def close(self) -> int | None:
        try:
            return super().close()
        finally:
            self._lease.release()


class VirtualEngine(EmulationEngine):
    """Engine that executes each run in a User-Mode Linux guest, in virtual time."""

    def __init__(
        self,
        kernel: Path,
        on_progress: ProgressCallback,
        *,
        jobs: int | None = None,
        limits: Timeouts = DEFAULT_TIMEOUTS,
        keep_going: bool = False,
    ) -> None:
        super().__init__(on_progress, limits=limits, keep_going=keep_going)
        self._kernel, self._jobs = kernel, jobs

    def run(self, work: Sequence[WorkItem]) -> int:
        validate_guest_paths(self._kernel)
        compile_project()
        return super().run(work)

    def _get_max_jobs(self, runs: Sequence[RunSpec]) -> int:
        if self._jobs:
            return limit_jobs(runs, self._jobs)
        return choose_num_jobs(runs)

    def _start_service(self, runs: Sequence[RunSpec], jobs: int) -> ComputeService:
        torch = runs[0].torch
        count, gpus = count_compute_processes(runs, jobs), list_gpus(torch.device)
        is_custom = any(run.workload.functions for run in runs)
        return ComputeService(
            count, list_slow_imports(runs), arithmetic=torch.arithmetic, gpus=gpus, record_opens=is_custom
        )

    def _create_process(self, name: str, run: RunSpec, running: Sequence[RunProcess]) -> RunProcess:
        busy_cores = [other.core for other in running if isinstance(other, PinnedGuest)]
        return PinnedGuest(name, self._kernel, busy_cores)
