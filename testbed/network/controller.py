"""The settings of a user's OpenFlow controller."""

from dataclasses import dataclass, field

SUPPLIED_APPLICATIONS = ("app.simple_switch_13", "app.simple_switch")
"""Modules of Ryu that os-ken lacks, and for which the testbed has a learning switch."""
REST_REFUSAL = (
    "REST applications of Ryu are not included, because no client can reach the controller during a run; "
    "remove this one, and install the flows from event handlers"
)
LOG_FILE = "controller.log"
"""File in a run's directory with the controller's output."""
ERRORS_FILE = "controller-errors.json"
"""File in a run's directory with the "errors" that the controller survived and its "warnings", if there were any."""


@dataclass(frozen=True)
class Exports:
    """The files that a Mininet script wrote. Relative paths start at the directory of the first application."""

    directory: str
    """Working directory of the script."""
    digest: str
    """Digest of `files`."""
    input_digest: str
    """Digest of the script, its arguments and the files that it read."""
    files: tuple[tuple[str, str], ...] = field(default=(), compare=False, repr=False)
    """Path of each file, with its content in Base64. Results do not store them."""

    def differs_from(self, other: Exports) -> bool:
        """Return whether an edit has changed the files. Those of an unchanged script may still differ by a date."""
        return self.digest != other.digest and self.input_digest != other.input_digest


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
    project: str = field(default=".", metadata={"omit_default": True})
    """The experiment's directory if it contains the first application, relative to the directory of the latter."""
    exports: Exports | None = field(default=None, metadata={"omit_default": True})

    @property
    def files(self) -> tuple[str, ...]:
        """The applications that are files of the user."""
        return tuple(name for name in self.applications if name.endswith(".py"))


def is_rest_module(name: str) -> bool:
    """Return whether a module of Ryu, such as "app.ofctl_rest", is one of its web applications."""
    words = name.removeprefix("app.").split("_")
    return name.startswith("app.") and not {"rest", "ws", "websocket", "gui"}.isdisjoint(words)
