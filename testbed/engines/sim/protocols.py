"""Interfaces of the simulator's network models."""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from testbed.engines.sim.paths import PathTable
from testbed.network.model import Channel, Link

OnArrival = Callable[[], None]


class PortCounters(NamedTuple):
    """Cumulative counters, each indexed by port."""

    bytes: Sequence[float]
    """Wire bytes."""
    packets: Sequence[float]
    drops: Sequence[float]


class Connection(Protocol):
    """A unidirectional connection that delivers messages in order.

    A sender calls `acquire` and then either `send` or `release`.
    """

    established: bool
    last_frame_end: float
    """Time until which a received message waits for its last frame; see `testbed.network.last_frame`."""

    @property
    def delay(self) -> float:
        """One-way propagation delay in seconds."""

    async def shake_hands(self) -> None:
        """Wait for the TCP handshake."""

    def try_send(self, size: int, on_arrival: OnArrival) -> bool:
        """Send a message on an established connection if that involves no waiting, and return whether it was sent."""

    async def acquire(self, size: int) -> None:
        """Wait until all earlier messages have been transmitted, and reserve the connection for `size` bytes."""

    def release(self) -> None:
        """Give up the reservation without sending."""

    async def send(self, size: int, on_arrival: OnArrival) -> None:
        """Send a message under the reservation, which ends as a result."""

    def stall(self) -> None:
        """Stop transmitting, as if nothing were acknowledged any more. Senders block until `abort`."""

    def abort(self) -> None:
        """Drop the data that has not been transmitted, and unblock all senders."""


class NetworkModel(Protocol):
    """The ports and connections of a simulated network."""

    paths: PathTable

    @property
    def busy(self) -> bool:
        """Whether a transfer is in progress, even if a link failure has stalled it."""

    def open(self, source: str, target: str, is_control: bool) -> Connection:
        """Return a new connection between two hosts."""

    def open_background(self, source: str, target: str) -> Callable[[int], None]:
        """Return a function that sends a number of bytes of background traffic between two hosts."""

    def update_link(self, link: Link) -> list[tuple[str, Channel]]:
        """Reconfigure a link, and return its port names and channels."""

    def advance(self, limit: float) -> float | None:
        """Process the events up to `limit` that are not on the event loop.

        Returns:
            The time of the first event that concerns a node, whose callback has been scheduled; None if there is none.
        """

    def read_counters(self, now: float) -> PortCounters:
        """Return the counters at time `now`, to which the model must have advanced."""

    def sample_busiest_ports(self, now: float) -> dict[str, float]:
        """Return the utilisation (0 to 1) of the busiest ports since the last call, in descending order."""
