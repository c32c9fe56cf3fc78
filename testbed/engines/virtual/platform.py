"""Platform for the guest kernel, which offloads computation to the host while virtual time is paused."""

import os
from typing import Any

from testbed.compute.client import DoorbellChannel, read_host_clock
from testbed.compute.job_channel import JobChannel
from testbed.compute.shared_memory import Slot
from testbed.engines.emulated.participants import Child
from testbed.engines.emulated.platform import Platform
from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.virtual.compute_backend import GuestComputeProvider
from testbed.engines.virtual.container_workers import start_workers
from testbed.engines.virtual.installed_containers import InstalledContainers
from testbed.engines.virtual.reproducibility import align_clock_and_rng, prioritise_softirqs
from testbed.network.plan import Plan
from testbed.node.placement import NodePlacement
from testbed.node.process.participant import RunContext
from testbed.node.process.private_clock import use_private_clock


class GuestPlatform(GuestComputeProvider, Platform):
    """The guest kernel platform, with optional containers for workers."""

    def __init__(self, config: dict[str, Any]) -> None:
        self._config = config
        self._image_workers: dict[str, Child] = {}
        self._containers: InstalledContainers | None = None

    def get_timestamps(self) -> dict[str, int]:
        paused, now = read_host_clock()
        return {"paused_ns": paused, "host_ns": now}

    def build_network(self, plan: Plan) -> Any:
        raise_network_limits(self._config.get("stored_fraction", 1.0))
        return build_network(plan)

    def open_job_channel(self, slots: list[Slot]) -> JobChannel:
        return DoorbellChannel(slots[-1])

    def begin_phase(self) -> None:
        align_clock_and_rng()

    def prepare_training(self) -> None:
        if priority := os.sched_getparam(0).sched_priority:  # 0 in real time, where the CPU is shared fairly
            prioritise_softirqs(priority + 1)

    def start_participant(self, net: Any, context: RunContext, placement: NodePlacement) -> Child:
        use_private_clock(step_ns=0)  # from now on, the time that this process takes would delay the nodes
        if context.run.container is None or placement.role != "worker":
            return super().start_participant(net, context, placement)
        if not context.run.container.image:
            if self._containers is None:
                user_mounts = [*self._config.get("user_mounts", ()), *self._config.get("user_directories", ())]
                self._containers = InstalledContainers(net, context, user_mounts)
            if self._containers.error:
                return super().start_participant(net, context, placement)
            return self._containers.start(placement)
        if not self._image_workers:
            self._image_workers = start_workers(net, self._config)
        return self._image_workers[placement.name]

    def assess_fidelity(self, slots: list[Slot]) -> dict[str, Any]:
        if self._containers is None:
            return {}
        error = self._containers.error
        warning = f"workers ran as plain processes, because container set-up failed ({error})"
        return {"containers": not error, "degraded": [warning] if error else []}
