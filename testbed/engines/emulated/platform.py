"""What differs between a run in a guest and one on this machine's own kernel."""

from __future__ import annotations

from abc import abstractmethod
from functools import partial
from typing import Any, ClassVar

from testbed.compute.job_channel import Bell
from testbed.compute.shared_memory import Slot
from testbed.emulation.build import namespace_fd
from testbed.emulation.fidelity import DEFAULT_SETTINGS, ProbeSettings
from testbed.emulation.namespaces import enter
from testbed.engines.emulated.context import Computing
from testbed.engines.emulated.participants import Child, fork
from testbed.network.plan import Plan
from testbed.node.participant import RunContext, live
from testbed.node.placement import Place


class Platform(Computing):
    """The kernel that a run takes place on."""

    probe_settings: ClassVar[ProbeSettings] = DEFAULT_SETTINGS
    """how carefully the network is measured."""

    @abstractmethod
    def timestamps(self) -> dict[str, int]:
        """Return `host_ns`, the command's clock, and `held_ns`, how long this side was paused so far; for profiles."""

    @abstractmethod
    def network(self, plan: Plan) -> Any:
        """Build the network of `plan`, not shaped yet."""

    @abstractmethod
    def bell(self, slots: list[Slot]) -> Bell:
        """Return the bell of the last slot, whose jobs are snapshots of all replicas."""

    def start_participant(self, net: Any, context: RunContext, place: Place) -> Child:
        """Fork a participant from this warmed-up process into its host's network namespace."""
        enter_host = partial(enter, namespace_fd(net[place.host]))
        return fork(place.name, partial(live, context, place, enter=enter_host))

    def tick(self, late: float) -> None:
        """Called at every reading of the port counters; `late` is the delay of the call in seconds."""

    def verdict(self, slots: list[Slot]) -> dict[str, Any]:
        """Return what to add to the fidelity record after training."""
        return {}
