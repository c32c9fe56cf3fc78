"""Division of the Dask workers' cores and memory among runs. A run keeps its share until it ends."""

import platform
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from testbed.engines.estimates.memory import estimate_activations, estimate_sim_process, estimate_sim_run
from testbed.engines.scheduler import PROCESS_BYTES
from testbed.engines.virtual.capacity import estimate_served_memory
from testbed.engines.virtual.sizing import estimate_memory
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.system.resources import estimate_free_memory, list_free_memory
from testbed.workload.backends.base import needs_torch, resolve_torch

LIBRARY_BYTES = 300_000_000
"""Memory for PyTorch and the other imports. Local runs share them, whereas each run on a worker has its own."""


@dataclass(frozen=True)
class WorkerCapacity:
    """The resources of a Dask worker."""

    slots: int
    """Maximum number of runs."""
    cores: int
    """Its number of threads, which is how Dask and Slurm assign it a part of a machine."""
    cpus: int
    """CPUs that it may run on."""
    memory: Mapping[str, int] = field(default_factory=dict)
    """Free bytes under each of its limits. Workers that share a limit have the same key for it."""


@dataclass(frozen=True)
class RunDemand:
    """The resources that a run needs."""

    run_bytes: int
    """Memory with one compute process."""
    process_bytes: int
    """Memory for each further process."""
    threads: int = 1
    processes: int | None = None
    """Number of processes, unless the run can take any."""


@dataclass
class WorkerShare:
    """A run's part of a worker."""

    address: str
    demand: RunDemand
    processes: int

    @property
    def cores(self) -> int:
        return self.processes * self.demand.threads

    @property
    def memory(self) -> int:
        return self.demand.run_bytes + (self.processes - 1) * self.demand.process_bytes


def describe_memory_limits() -> dict[str, int]:
    """Return `WorkerCapacity.memory` for this process. Containers have their own host names and paths of cgroups."""
    try:
        machine = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return {f"{machine} {file.name} {file.stat().st_ino}": free for file, free in list_free_memory().items()}
    except OSError:
        return {platform.node(): estimate_free_memory()}


def estimate_demand(run: RunSpec) -> RunDemand:
    """Return the resources that a run needs on a worker."""
    if ENGINES[run.engine].simulated:
        process_bytes = estimate_sim_process(run)
        run_bytes = estimate_sim_run(run)
    else:
        process_bytes = PROCESS_BYTES + estimate_activations(run) + estimate_served_memory(run)
        run_bytes = estimate_memory(run) + process_bytes
    if needs_torch(run):
        run_bytes += LIBRARY_BYTES
    torch = resolve_torch(run)
    if torch.device != "cpu":  # it has the worker to itself, and cannot use spare cores
        return RunDemand(run_bytes, process_bytes, processes=torch.processes or 1)
    return RunDemand(run_bytes, process_bytes, torch.threads, torch.processes)


class ClusterLoad:
    """The resources that runs occupy on each worker."""

    def __init__(self, workers: Mapping[str, WorkerCapacity], shares: Iterable[WorkerShare] = ()) -> None:
        self._workers = workers
        self._runs: Counter[str] = Counter()
        self._cores: Counter[str] = Counter()
        self._memory: Counter[str] = Counter()
        """Occupied bytes by limit."""
        self._limits: Counter[str] = Counter()
        for worker in workers.values():  # one that joined late has seen less, because runs had started
            self._limits |= Counter(worker.memory)
        for share in shares:
            if share.address in workers:
                self._add(share)

    def place(self, demand: RunDemand, *, overcommit: bool = False) -> WorkerShare | None:
        """Give a run its minimum share of the least busy worker, or return None if it has to wait.

        A run that is too large for every worker runs alone. With `overcommit`, a run needs only a slot.
        """
        shares = [WorkerShare(address, demand, demand.processes or 1) for address in self._workers]
        if not overcommit:
            shares = list(filter(self._has_enough_memory, shares)) or shares
        shares = [share for share in shares if self._runs[share.address] < self._workers[share.address].slots]
        if (fitting := list(filter(self._can_start, shares))) or not overcommit:
            shares = fitting
        if not shares:
            return None
        share = min(shares, key=self._compute_utilisation)
        self._add(share)
        return share

    def share_spare_cores(self, shares: Sequence[WorkerShare], *, has_queue: bool = False) -> None:
        """Add processes to the shares in turn, while cores and memory last."""
        growing = [share for share in shares if share.demand.processes is None]
        if has_queue:  # a sweep gains nothing from threads beyond a worker's CPUs
            growing = [share for share in growing if self._runs[share.address] < self._workers[share.address].cpus]
        while growing:
            share = growing.pop(0)
            address, demand = share.address, share.demand
            if self._has_cores(address, demand.threads) and not self._list_exceeded(address, demand.process_bytes):
                share.processes += 1
                self._occupy(address, demand.threads, demand.process_bytes)
                growing.append(share)

    def _add(self, share: WorkerShare) -> None:
        self._runs[share.address] += 1
        self._occupy(share.address, share.cores, share.memory)

    def _occupy(self, address: str, cores: int, memory: int) -> None:
        self._cores[address] += cores
        for limit in self._workers[address].memory:
            self._memory[limit] += memory

    def _has_cores(self, address: str, cores: int) -> bool:
        return self._cores[address] + cores <= self._workers[address].cores

    def _list_exceeded(self, address: str, memory: int) -> list[str]:
        return [limit for limit in self._workers[address].memory if self._memory[limit] + memory > self._limits[limit]]

    def _has_enough_memory(self, share: WorkerShare) -> bool:
        """Return whether a share fits once the other runs have ended."""
        return all(share.memory <= self._limits[limit] for limit in self._workers[share.address].memory)

    def _can_start(self, share: WorkerShare) -> bool:
        """Return whether a share exceeds only resources that no other run uses."""
        if self._runs[share.address] and not self._has_cores(share.address, share.cores):
            return False
        return not any(self._memory[limit] for limit in self._list_exceeded(share.address, share.memory))

    def _compute_utilisation(self, share: WorkerShare) -> float:
        return (self._cores[share.address] + share.cores) / self._workers[share.address].cores
