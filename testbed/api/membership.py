"""Interface through which an algorithm learns which peers are alive."""

from collections.abc import Callable, Sequence
from typing import Protocol

from testbed.api.datatypes import MembershipEvent


class Membership(Protocol):
    """The part of `Node` that deals with failures.

    Each node has its own view, which changes only when a reset, a timeout or a message tells it so. A failed peer that
    the node has never contacted still counts as alive.
    """

    restarted: bool
    """Whether this node has joined late or restarted after a crash, so that the initial model is out of date."""
    has_outages: bool
    """Whether the run schedules any outage. Use it only to omit precautions that other runs do not need."""

    @property
    def live_workers(self) -> Sequence[str]:
        """Names of the workers that are not known to be lost, in rank order."""

    @property
    def live_peers(self) -> Sequence[str]:
        """Names of the live workers except this node, in rank order."""

    def is_alive(self, peer: str) -> bool:
        """Return False if a node is known to be lost.

        Args:
            peer: Node name.
        """

    def on_membership_change(self, callback: Callable[[str, MembershipEvent], None]) -> None:
        """Register a callback for changes of this node's view.

        Args:
            callback: Function that takes the peer's name and the event.
        """

    async def wait_for_peer(self) -> str:
        """Wait until a peer restarts or responds again, and return its name."""

    async def find_unresponsive(self, peers: Sequence[str], timeout: float) -> list[str] | None:
        """Ping peers and wait for `timeout` seconds, but at least three round trips. No peer is marked as lost.

        Args:
            peers: Node names.
            timeout: Seconds to wait.

        Returns:
            The peers from which nothing arrived, or None at once if the run has no silent or paused hosts.
        """

    async def join[T](self, get_model: Callable[[], T]) -> T:
        """Return the model from which a worker of a decentralised algorithm starts.

        This is the initial model, unless the worker has restarted. It then fetches the model of the nearest live peer
        that has one. In a PyTorch loop, the initial model is a result of `get_trained_state`.

        Args:
            get_model: Callback that returns this worker's current model, for peers that restart later.
        """

    def log_accepted(self, worker: str, version: int) -> None:
        """Record that an update has been used, for the analysis of lost work and of each worker's share.

        Args:
            worker: Worker that computed the update.
            version: Version of the update.
        """

    def set_stalled(self, peers: Sequence[str]) -> None:
        """Declare that this node is waiting for lost peers to return. If the run ends first, it is reported as stalled.

        Args:
            peers: The lost peers, or an empty sequence once the node can continue.
        """
