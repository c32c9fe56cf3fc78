"""The nodes and links of an imported Mininet script, as the script names and numbers them."""

from dataclasses import dataclass, field
from functools import cached_property

_OPTIONAL = {"omit_default": True}


@dataclass(frozen=True)
class ScriptNode:
    """A host, switch or router of a script."""

    name: str
    """Name of the host or site in the network."""
    original: str
    """Name in the script."""
    kind: str
    """`host`, `switch` or `router`."""
    dpid: int | None = field(default=None, metadata=_OPTIONAL)
    """Datapath ID of a switch; None if the script sets none and the name has no number."""
    ip: str = field(default="", metadata=_OPTIONAL)
    """Address and prefix length of a host's first interface, such as 10.0.0.1/8; empty if it has none."""
    mac: str = field(default="", metadata=_OPTIONAL)
    """MAC address of that interface; empty if Mininet would choose a random one."""


@dataclass(frozen=True)
class ScriptPort:
    """One end of a link of a script."""

    node: str
    """Name in the network of the node that has this port."""
    peer: str
    """Name in the network of the node at the other end."""
    number: int
    interface: str
    """Name of the interface in Mininet, such as s1-eth2."""


@dataclass(frozen=True)
class ImportCaveat:
    """Something that the import dropped, changed or guessed."""

    text: str
    action: str = ""
    is_warning: bool = True
    """Whether it can change the results."""
    effects: tuple[tuple[str, str], ...] = field(default=(), metadata=_OPTIONAL)
    """Expected differences from stock Mininet: `goodput` or `rtt`, each with `lower` or `higher`."""
    loses_shaping: bool = field(default=False, metadata=_OPTIONAL)
    """Whether the import lacks shaping that works in Mininet. Such a network can be shown, but not used."""

    def __str__(self) -> str:
        return f"{self.text}; {self.action}" if self.action else self.text


@dataclass(frozen=True)
class ScriptFindings:
    """What the checks of an experiment need to know about a script. Runs do not store it."""

    worker_order: tuple[str, ...] = ()
    """The workers in the order in which the script adds them; empty if `workers` lists them."""
    spared_links: frozenset[tuple[str, str]] = frozenset()
    """Ends of the links of hosts to which the network's `bandwidth` does not apply."""
    loop_links: frozenset[tuple[str, str]] = frozenset()
    """Ends of the links that are in a loop, or between loops."""
    refused_changes: tuple[str, ...] = ()
    """The error message for each later change of a link that cannot be applied, unless there are `events`."""


@dataclass(frozen=True)
class Script:
    """What a network retains of the script from which it was imported."""

    nodes: tuple[ScriptNode, ...]
    ports: tuple[ScriptPort, ...]
    """Both ends of every link, in the order of the links' definition."""
    version: int = 1
    """Version of the importer."""
    caveats: tuple[ImportCaveat, ...] = ()

    @cached_property
    def renamed(self) -> dict[str, str]:
        """The name in the network of each node that has another name in the script, by the latter."""
        return {node.original: node.name for node in self.nodes if node.original != node.name}

    def get_node(self, name: str) -> ScriptNode:
        """Return the node for a host or site of the network.

        A host that has a site of its own shares its name with that site, whose router is not part of the script.
        """
        return self._node_by_name[name]

    def get_port(self, node: str, peer: str) -> ScriptPort | None:
        """Return the port of `node` that leads to `peer`, or None if the script does not link them."""
        return self._port_by_ends.get((node, peer))

    @cached_property
    def _node_by_name(self) -> dict[str, ScriptNode]:
        return {node.name: node for node in self.nodes}

    @cached_property
    def _port_by_ends(self) -> dict[tuple[str, str], ScriptPort]:
        return {(port.node, port.peer): port for port in self.ports}
