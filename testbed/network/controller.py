"""The settings of a user's OpenFlow controller."""

from __future__ import annotations

from dataclasses import dataclass, field

SUPPLIED_APPLICATIONS = ("app.simple_switch_13", "app.simple_switch")
"""Modules of Ryu that os-ken lacks, and for which the testbed has a learning switch."""
REST_REFUSAL = (
    "REST applications are not supported, because no client can reach the controller during a run; "
    "remove the WSGI context, and install the flows from event handlers"
)
LOG_FILE = "controller.log"
"""File in a run's directory with the controller's output."""
ERRORS_FILE = "controller-errors.json"
"""File in a run's directory that lists the errors that the controller survived, if there were any."""


@dataclass(frozen=True)
class Controller:
    """Ryu or os-ken applications that run in one process and control all switches."""

    applications: tuple[str, ...]
    """Absolute paths of files, and names of modules such as "ryu.app.simple_switch_13"."""
    warmup: float = 5.0
    """Seconds between the connection of the last switch and the hosts' first packets."""
    static_arp: bool = False
    """Whether hosts know each other's MAC addresses, as with `mn --arp`."""
    observe_links: bool = True
    """Whether the topology API discovers links, as with `ryu-manager --observe-links`."""
    is_arp_explicit: bool = field(default=False, compare=False, metadata={"transient": True})
    """Whether the user set `static_arp`, which then overrides a Mininet script."""

    @property
    def files(self) -> tuple[str, ...]:
        """The applications that are files of the user."""
        return tuple(name for name in self.applications if name.endswith(".py"))


def is_rest_module(name: str) -> bool:
    """Return whether a module of Ryu, such as "app.ofctl_rest", is one of its web applications."""
    words = name.removeprefix("app.").split("_")
    return name.startswith("app.") and not {"rest", "ws", "websocket", "gui"}.isdisjoint(words)
