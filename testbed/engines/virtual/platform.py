"""The guest's kernel as a run's platform: models are computed outside the guest, while its clock stands still."""

from __future__ import annotations

from typing import Any

from testbed.compute.client import Doorbell, host_clock
from testbed.compute.job_channel import Bell
from testbed.compute.shared_memory import Slot
from testbed.emulation.build import build, widen_tcp_memory
from testbed.engines.emulated.participants import Child
from testbed.engines.emulated.platform import Platform
from testbed.engines.virtual.compute_backend import GuestComputing
from testbed.engines.virtual.container_workers import start_workers
from testbed.engines.virtual.installed_containers import InstalledContainers
from testbed.network.plan import Plan
from testbed.node.participant import RunContext
from testbed.node.placement import Place


class GuestPlatform(GuestComputing, Platform):
    """A run inside a guest, with its workers in containers if the experiment asks for them."""

    def __init__(self, order: dict[str, Any]) -> None:
        self._order = order
        self._contained: dict[str, Child] = {}
        self._installed: InstalledContainers | None = None

    def timestamps(self) -> dict[str, int]:
        held, now = host_clock()
        return {"held_ns": held, "host_ns": now}

    def network(self, plan: Plan) -> Any:
        widen_tcp_memory()
        return build(plan)

    def bell(self, slots: list[Slot]) -> Bell:
        return Doorbell(slots[-1])

    def start_participant(self, net: Any, context: RunContext, place: Place) -> Child:
        if context.run.container is None or place.role != "worker":
            return super().start_participant(net, context, place)
        if not context.run.container.image:
            self._installed = self._installed or InstalledContainers(net, context)
            if self._installed.error:
                return super().start_participant(net, context, place)
            return self._installed.start(place)
        if not self._contained:
            self._contained = start_workers(net, self._order)
        return self._contained[place.name]

    def verdict(self, slots: list[Slot]) -> dict[str, Any]:
        if self._installed is None:
            return {}
        error = self._installed.error
        warning = f"workers ran as plain processes, as the installed environment gives no container ({error})"
        return {"containers": not error, "degraded": [warning] if error else []}
