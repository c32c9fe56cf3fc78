"""Platform for the host kernel, on which participants compute in parallel and in real time."""

import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from testbed.api import Tensor
from testbed.compute.backend import ComputeBackend
from testbed.compute.job_channel import JobChannel
from testbed.compute.realtime import InlineChannel, RealTimeBackend
from testbed.compute.shared_memory import Slot, SlotLayout
from testbed.compute.spool import Spool
from testbed.engines.emulated.participants import Child, fork
from testbed.engines.emulated.platform import Platform
from testbed.engines.live.timing_fidelity import TimingMonitor
from testbed.engines.mininet import namespaces
from testbed.engines.mininet.build import build_network, get_namespace_fd
from testbed.engines.mininet.fidelity import ProbeSettings
from testbed.network.plan import Plan
from testbed.node.placement import NodePlacement
from testbed.node.process.loop import RealTimeLoop
from testbed.node.process.participant import RunContext, run_participant
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise
from testbed.workload.backends.base import needs_torch
from testbed.workload.objective import Objective

if TYPE_CHECKING:
    from testbed.engines.live.containers import Containers

SCHED_POLICY = os.SCHED_FIFO | os.SCHED_RESET_ON_FORK
"""Scheduling policy for participants. Training subprocesses do not inherit it.

With three CPU-bound programs running, SCHED_FIFO reduced the worst-case wake-up latency from 4 ms to 0.3 ms.
"""


class HostPlatform(Platform):
    """The host kernel platform. `workdir` holds the shared memory and the spool."""

    loop = RealTimeLoop
    probe_settings = ProbeSettings(num_pings=9, max_seconds=1.0, max_attempts=3)

    def __init__(self, workdir: Path, config: dict[str, Any], notify_fd: int = -1) -> None:
        """Initialise the platform. Only the session passes `notify_fd`, which wakes the evaluator."""
        self._workdir, self._notify_fd = workdir, notify_fd
        self._run, self._run_dir = deserialise(RunSpec, config["run"]), Path(config["results"])
        self._timing = TimingMonitor()
        self._containers: Containers | None = None

    @cached_property
    def _objective(self) -> Objective:
        """The workload, loaded and warmed up before participants are forked, so that they share it."""
        if needs_torch(self._run):
            import torch

            torch.set_num_threads(1)
        objective = Objective.from_run(self._run)
        objective.warm_up()
        return objective

    def get_timestamps(self) -> dict[str, int]:
        return {"paused_ns": 0, "host_ns": time.monotonic_ns()}

    def build_network(self, plan: Plan) -> Any:
        if self._run.container is None:
            return build_network(plan)
        from testbed.engines.live.containers import Containers

        assert self._objective  # load it now, so that the dataset is decoded once for all containers
        self._containers = Containers(self._run, self._workdir, self._run_dir)
        return build_network(plan, self._containers.start())

    def map_slots(self, layout: SlotLayout) -> list[Slot]:
        with (self._workdir / "slots").open("r+b") as file:
            return layout.map(file.fileno())

    def open_job_channel(self, slots: list[Slot]) -> JobChannel:
        return InlineChannel(slots, len(slots) - 1, self._objective, Spool(self._workdir / "spool", "session").put)

    def make_backend_factory(
        self, slots: list[Slot], tensors: tuple[Tensor, ...]
    ) -> Callable[[NodePlacement], ComputeBackend]:
        objective, spool = self._objective, self._workdir / "spool"

        def create(node: NodePlacement) -> ComputeBackend:
            rank = node.rank if node.role == "worker" else -1
            return RealTimeBackend(slots, node.index, rank, tensors, objective, Spool(spool, str(node.index)).put)

        return create

    def start_participant(self, net: Any, context: RunContext, placement: NodePlacement) -> Child:
        if self._containers is not None and placement.role == "worker":
            return self._containers.start_worker(placement.name)

        def enter() -> None:
            with suppress(PermissionError):  # unprivileged users keep the default policy
                os.sched_setscheduler(0, SCHED_POLICY, os.sched_param(1))
            namespaces.enter_netns(namespace)

        namespace = get_namespace_fd(net[placement.host])
        return fork(placement.name, partial(run_participant, context, placement, setns=enter))

    def close(self) -> None:
        """Remove the run's containers."""
        if self._containers is not None:
            self._containers.remove()

    def tick(self, lag: float) -> None:
        os.write(self._notify_fd, b"wake")
        self._timing.record_wakeup(lag)

    def assess_fidelity(self, slots: list[Slot]) -> dict[str, Any]:
        return self._timing.summarise(slots)
