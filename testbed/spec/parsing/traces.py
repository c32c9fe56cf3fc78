"""What the importers of traces return, and the quantities that their columns can have."""

from dataclasses import dataclass, field

from testbed.network.dynamics import Steps

LINK_QUANTITIES = ("time", "duration", "bandwidth", "up", "down", "bytes", "rtt", "delay", "loss")
"""Valid keys of the column mapping of a link's trace."""
AVAILABILITY_QUANTITIES = ("time", "end", "duration", "host", "state")
"""Valid keys of the column mapping of an availability trace."""

Outages = tuple[tuple[float, float], ...]
"""Start and end in seconds of each period in which a machine is unavailable. The last may end at infinity."""


@dataclass(frozen=True)
class AvailabilityTrace:
    """An imported availability trace."""

    machines: dict[str, Outages]
    """Outages by machine, in order of first appearance. The only name is empty if the file has no names."""
    length: float
    """Time of the last entry in seconds."""
    notes: tuple[str, ...]
    """Description of how the file was read: a summary, followed by details."""


@dataclass(frozen=True)
class LinkTrace:
    """An imported trace; see `testbed.network.dynamics.Event` for `steps` and `series`."""

    steps: Steps = ()
    series: dict[str, Steps] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    """Description of how the file was read: a summary, followed by details."""
