"""Abstraction over the kernel on which a run executes: a guest or the host."""

from abc import abstractmethod
from functools import partial
from typing import Any, ClassVar

from testbed.compute.job_channel import JobChannel
from testbed.compute.shared_memory import Slot
from testbed.engines.emulated.context import ComputeProvider
from testbed.engines.emulated.participants import Child, fork
from testbed.engines.mininet.build import get_namespace_fd
from testbed.engines.mininet.fidelity import DEFAULT_SETTINGS, ProbeSettings
from testbed.engines.mininet.namespaces import enter_netns
from testbed.network.plan import Plan
from testbed.node.placement import NodePlacement
from testbed.node.process.participant import RunContext, run_participant


class Platform(ComputeProvider):
    """Kernel-specific operations of a run."""

    probe_settings: ClassVar[ProbeSettings] = DEFAULT_SETTINGS
    """Settings for measuring the network before training."""

    @abstractmethod
    def get_timestamps(self) -> dict[str, int]:
        """Return the host clock (`host_ns`) and the total time spent paused (`paused_ns`), for profiling."""

    @abstractmethod
    def build_network(self, plan: Plan) -> Any:
        """Build the network, without traffic shaping."""

    @abstractmethod
    def open_job_channel(self, slots: list[Slot]) -> JobChannel:
        """Open the job channel used for replica snapshots, which occupies the last slot."""

    def begin_phase(self) -> None:
        """Make the next phase of the run independent of earlier setup work, if the kernel supports it."""

    def prepare_training(self) -> None:
        """Make packet times independent of the participants' memory layout, if the kernel supports it."""

    def start_participant(self, net: Any, context: RunContext, placement: NodePlacement) -> Child:
        """Fork a participant from this warmed-up process into its host's network namespace."""
        enter_host = partial(enter_netns, get_namespace_fd(net[placement.host]))
        return fork(placement.name, partial(run_participant, context, placement, setns=enter_host))

    def tick(self, lag: float) -> None:
        """Do periodic work after each port sample. `lag` is the sampling delay in seconds."""

    def assess_fidelity(self, slots: list[Slot]) -> dict[str, Any]:
        """Return the entries to add to `fidelity.json` after training."""
        return {}
