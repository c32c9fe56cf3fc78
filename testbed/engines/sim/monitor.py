"""Passive monitoring of the workers and links of a simulated run."""

import asyncio
import math
from collections.abc import Callable, Sequence
from typing import Any

from testbed.api import Vector
from testbed.compute.inline import InlineBackend
from testbed.compute.shared_memory import Job
from testbed.engines.sim.flow.scheduler import FlowScheduler
from testbed.engines.sim.paths import PathTable
from testbed.network.model import Channel, Link, Network

NUM_TOP_PORTS = 3
"""Number of busiest ports to report."""


class MonitoredBackend(InlineBackend):
    """Compute backend that counts its node's samples and compute time."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.num_samples = 0
        self.num_pending = 0
        """Samples of the current job, which is computed before its virtual time passes."""
        self.round = 0
        self.on_job: Callable[[], None] = lambda: None
        """Called when a job starts, and when it ends."""
        self.busy_time = 0.0
        """Total virtual seconds of completed jobs."""
        self._job_start = 0.0
        self._loop = asyncio.get_running_loop()

    def submit(self, job: Job, model: Vector, offset: int, batch_size: int, steps: int, reset: bool, lr: float) -> None:
        self._job_start = self._loop.time()
        super().submit(job, model, offset, batch_size, steps, reset, lr)
        self.num_pending = steps * batch_size
        self.on_job()

    @property
    def is_computing(self) -> bool:
        return self._get_result is not None

    def report_round(self, version: int) -> None:
        self.round = version

    def add_busy_time(self, seconds: float) -> None:
        self.busy_time += seconds

    def add_samples_of(self, rank: int, samples: int) -> None:
        super().add_samples_of(rank, samples)
        if rank == self._rank:
            self.num_samples += samples
        self.on_job()

    def add_samples(self, samples: int) -> None:
        super().add_samples(samples)
        self.num_samples += samples
        self.num_pending = 0
        self.busy_time += self._loop.time() - self._job_start
        self.on_job()


class PortMonitor:
    """Monitor of the utilisation of shaped ports."""

    def __init__(self, paths: PathTable) -> None:
        self._paths = paths
        self._budget = {port: 0.0 for port in paths.monitored_ports if paths.capacities[port] < math.inf}
        """Capacity of each port in bytes, accumulated since the last sample."""
        self._last_time = 0.0
        self._last_sent: Sequence[float] = [0.0] * len(paths.names)

    def sample_busiest_ports(self, now: float, sent: Sequence[float]) -> dict[str, float]:
        """Return the utilisation (0 to 1) of the busiest ports since the last sample, in descending order."""
        self.accrue_budget(now)
        load = {port: (sent[port] - self._last_sent[port]) / budget for port, budget in self._budget.items() if budget}
        self._last_sent, self._budget = sent, dict.fromkeys(self._budget, 0.0)
        ports = sorted((port for port, fraction in load.items() if fraction > 0), key=lambda port: -load[port])
        return {self._paths.names[port]: min(1.0, round(load[port], 3)) for port in ports[:NUM_TOP_PORTS]}

    def accrue_budget(self, now: float) -> None:
        """Account for the capacity up to `now`. Call this before a link changes."""
        for port in self._budget:
            self._budget[port] += self._paths.capacities[port] * (now - self._last_time)
        self._last_time = now


class MonitoredFlowScheduler(FlowScheduler):
    """Flow scheduler that reports per-port byte counts, including partially sent transfers."""

    def __init__(self, network: Network) -> None:
        super().__init__(network)
        self._monitor = PortMonitor(self.paths)

    def get_sent_bytes(self, now: float) -> list[float]:
        """Return the total wire bytes sent by each port up to `now`."""
        sent = list(self.port_bytes)
        for flow, transfer in self._active.items():
            for port in transfer.path.ports:
                sent[port] += transfer.size - self._fluid.get_remaining(now, flow)
        return sent

    def update_link(self, link: Link) -> list[tuple[str, Channel]]:
        self._monitor.accrue_budget(self._loop.time())
        return super().update_link(link)

    def sample_busiest_ports(self, now: float) -> dict[str, float]:
        """Return the utilisation (0 to 1) of the busiest ports since the last sample, in descending order."""
        return self._monitor.sample_busiest_ports(now, self.get_sent_bytes(now))
