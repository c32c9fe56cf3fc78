"""The virtual engine: one guest per run, in parallel as far as CPUs and memory allow."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from testbed.compute.service import ComputeService
from testbed.engines.emulated.engine import DEFAULT_LIMITS, EmulatingEngine, Limits
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.emulated.workdirs import refuse_spaces
from testbed.engines.host.resources import cores
from testbed.engines.scheduler import ProgressCallback, Work
from testbed.engines.virtual.capacity import max_guests, max_parallel_runs, memory_for_guests
from testbed.engines.virtual.cpu_affinity import CoreLease
from testbed.engines.virtual.guest import Guest, compile_project
from testbed.spec.run import RunSpec, Torch
from testbed.workload.backends.base import slow_imports
from testbed.workload.layout import model_bytes


def how_many_at_once(runs: Sequence[RunSpec]) -> int:
    """Return the default number of parallel guests, assuming that each is as large as the largest."""
    models = max(model_bytes(run.workload.model, run.workload.data) * (len(run.network.workers) + 1) for run in runs)
    return min(max_guests(memory_for_guests(), models), max_parallel_runs(runs), len(runs))


def compute_processes(torch: Torch) -> int:
    """Return the number of compute processes. The default is one per core, or a single one for a GPU."""
    return torch.processes or (cores() if torch.device == "cpu" else 1)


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


class VirtualEngine(EmulatingEngine):
    """Engine that executes each run in a User-Mode Linux guest, in virtual time."""

    def __init__(
        self,
        kernel: Path,
        on_progress: ProgressCallback,
        *,
        at_once: int | None = None,
        limits: Limits = DEFAULT_LIMITS,
        keep_going: bool = False,
    ) -> None:
        super().__init__(on_progress, limits=limits, keep_going=keep_going)
        self._kernel, self._jobs = kernel, at_once

    def run(self, work: Sequence[Work]) -> int:
        refuse_spaces(self._kernel)
        compile_project()
        return super().run(work)

    def _count_jobs(self, runs: Sequence[RunSpec]) -> int:
        return self._jobs or how_many_at_once(runs)

    def _service(self, runs: Sequence[RunSpec]) -> ComputeService:
        return ComputeService(compute_processes(runs[0].torch), slow_imports(runs))

    def _create_process(self, name: str, running: Sequence[RunProcess]) -> RunProcess:
        return PinnedGuest(name, self._kernel, [other.core for other in running if isinstance(other, PinnedGuest)])
