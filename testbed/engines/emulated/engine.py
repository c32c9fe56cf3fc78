"""Base class for packet-level engines, which emulate each run in a separate process."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from testbed.compute.service import ComputeService
from testbed.engines.cleanup import Orphan, clean_up_orphans
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.emulated.service_router import ServiceRouter
from testbed.engines.emulated.supervisor import SupervisedRun
from testbed.engines.scheduler import ProgressCallback, WorkItem, schedule_runs
from testbed.engines.timeout import DEFAULT_TIMEOUT
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec


@dataclass(frozen=True)
class Timeouts:
    """Wall-clock timeouts of a run, in seconds."""

    total: float = DEFAULT_TIMEOUT
    idle: float = 600.0
    """Maximum time without output or progress, unless the guest waits for a gradient or an evaluation."""


DEFAULT_TIMEOUTS = Timeouts()


class EmulationEngine(ABC):
    """Engine that executes runs on an emulated network, with a shared compute service."""

    def __init__(
        self, on_progress: ProgressCallback, *, limits: Timeouts = DEFAULT_TIMEOUTS, keep_going: bool = False
    ) -> None:
        self._on_progress, self._limits, self._keep_going = on_progress, limits, keep_going

    @abstractmethod
    def _get_max_jobs(self, runs: Sequence[RunSpec]) -> int:
        """Return the maximum number of parallel runs."""

    @abstractmethod
    def _start_service(self, runs: Sequence[RunSpec], jobs: int) -> ComputeService:
        """Start the compute service for these runs, of which `jobs` execute in parallel."""

    @abstractmethod
    def _create_process(self, name: str, run: RunSpec, running: Sequence[RunProcess]) -> RunProcess:
        """Create the process for a new run. `running` lists the active processes."""

    def _find_orphans(self, runs: Sequence[RunSpec]) -> Iterator[Orphan]:
        """Yield engine-specific orphaned resources, other than processes and directories."""
        return iter(())

    def run(self, work: Sequence[WorkItem]) -> int:
        """Execute the runs and return the number of failures."""
        runs = [run for run, _ in work]
        jobs = self._get_max_jobs(runs)
        names = Counter[str]()
        with clean_up_orphans(partial(self._find_orphans, runs)), self._start_service(runs, jobs) as service:
            router = ServiceRouter(service)

            def create(run: RunSpec, run_dir: RunDir, running: Sequence[SupervisedRun]) -> SupervisedRun:
                name = f"{run.title}-{run.seed}"
                names[name] += 1
                if names[name] > 1:  # the compute service identifies a run by this name
                    name += f".{names[name]}"
                process = self._create_process(name, run, [handle.process for handle in running])
                handle = SupervisedRun(process, run, run_dir, service, self._limits.idle, self._keep_going)
                router.add(handle)
                return handle

            try:
                return schedule_runs(work, create, self._on_progress, jobs, self._limits.total, router.wait)
            finally:
                router.wait_for_models()
