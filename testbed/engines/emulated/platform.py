"""Abstraction over the kernel on which a run executes: a guest or the host."""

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
    """Kernel-specific operations of a run."""

    probe_settings: ClassVar[ProbeSettings] = DEFAULT_SETTINGS
    """Settings for measuring the network before training."""

    @abstractmethod
    def timestamps(self) -> dict[str, int]:
        """Return the host clock (`host_ns`) and the total time spent paused (`held_ns`), for profiling."""

    @abstractmethod
    def network(self, plan: Plan) -> Any:
        """Build the network, without traffic shaping."""

    @abstractmethod
    def bell(self, slots: list[Slot]) -> Bell:
        """Open the job channel of the last slot, which is used for snapshots of all replicas."""

    def start_participant(self, net: Any, context: RunContext, placement: Place) -> Child:
        """Fork a participant from this warmed-up process into its host's network namespace."""
        enter_host = partial(enter, namespace_fd(net[placement.host]))
        return fork(placement.name, partial(live, context, placement, enter=enter_host))

    def tick(self, lag: float) -> None:
        """Do periodic work after each port reading. `lag` is the delay of that reading in seconds."""

    def verdict(self, slots: list[Slot]) -> dict[str, Any]:
        """Return the entries to add to `fidelity.json` after training."""
        return {}
