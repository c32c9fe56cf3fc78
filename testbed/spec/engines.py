"""Engine names and capabilities. Code outside the engines tests a capability instead of comparing names."""

from typing import NamedTuple


class EngineInfo(NamedTuple):
    """Capabilities of an engine."""

    description: str
    emulated: bool = False
    """Whether real packets cross a Linux network stack. Programs, containers and SDN require this."""
    real_time: bool = False
    """Whether runs use the host's kernel and wall clock, and must therefore execute locally, one at a time."""
    needs_kernel: bool = False
    """Whether each run boots the guest kernel."""
    real_network: bool = False
    """Whether the hosts are separate machines, so that the file's links are only a prediction of their network."""

    @property
    def simulated(self) -> bool:
        """Whether the network is a model rather than a kernel's network stack."""
        return not (self.emulated or self.real_network)


ENGINES = {
    "virtual": EngineInfo("packet-level emulation in virtual time", emulated=True, needs_kernel=True),
    "sim": EngineInfo("network simulation"),
    "live": EngineInfo("packet-level emulation on the host kernel in real time", emulated=True, real_time=True),
    "hosts": EngineInfo("your own machines and their network", real_time=True, real_network=True),
}
LOCAL_ENGINES = tuple(name for name, info in ENGINES.items() if not info.real_network)
"""The engines that need only this machine."""
