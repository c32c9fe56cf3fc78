"""The virtual engine: a guest for each run, as many at once as cores and memory allow."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from testbed.compute.service import ComputeService
from testbed.engines.emulated.engine import DEFAULT_LIMITS, EmulatingEngine, Limits
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.emulated.workdirs import refuse_spaces
from testbed.engines.virtual.capacity import max_guests, max_parallel_runs, memory_for_guests
from testbed.engines.virtual.cpu_affinity import CoreLease
from testbed.engines.virtual.guest import Guest, compile_project
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec, Torch
from testbed.workload.backends.base import slow_imports
from testbed.workload.layout import model_bytes


def how_many_at_once(runs: Sequence[RunSpec]) -> int:
    """Return how many guests run side by side: at most one per run, and as many of the largest as fit into memory."""
    models = max(model_bytes(run.workload.model, run.workload.data) * (len(run.network.workers) + 1) for run in runs)
    return min(max_guests(memory_for_guests(), models), max_parallel_runs(runs), len(runs))


def compute_processes(torch: Torch) -> int:
    """Return the number of compute processes: the spec's, or one per core; a GPU is best kept busy by a single one."""
    return torch.processes or (len(os.sched_getaffinity(0)) if torch.device == "cpu" else 1)


class PinnedGuest(Guest):
    """A guest pinned to a core of its own, as long as there are enough for all commands."""

    core: int

    def __init__(self, name: str, kernel: Path, taken: Sequence[int]) -> None:
        """`taken` are the cores of the guests beside it."""
        super().__init__(name, kernel)
        self._lease = CoreLease(taken)
        self.core = self._lease.core

    def close(self) -> int | None:
        try:
            return super().close()
        finally:
            self._lease.release()


class VirtualEngine(EmulatingEngine):
    """Carries out runs in guests and passes the progress of each to `show`."""

    def __init__(
        self,
        kernel: Path,
        show: Callable[[Progress], None],
        *,
        at_once: int | None = None,
        limits: Limits = DEFAULT_LIMITS,
        keep_going: bool = False,
    ) -> None:
        super().__init__(show, limits=limits, keep_going=keep_going)
        self._kernel, self._at_once = kernel, at_once

    def run(self, work: Sequence[tuple[RunSpec, RunFolder]]) -> int:
        refuse_spaces(self._kernel)
        compile_project()
        return super().run(work)

    def _concurrency(self, runs: Sequence[RunSpec]) -> int:
        return self._at_once or how_many_at_once(runs)

    def _service(self, runs: Sequence[RunSpec]) -> ComputeService:
        return ComputeService(compute_processes(runs[0].torch), slow_imports(runs))

    def _new_process(self, name: str, others: Sequence[RunProcess]) -> RunProcess:
        return PinnedGuest(name, self._kernel, [other.core for other in others if isinstance(other, PinnedGuest)])
