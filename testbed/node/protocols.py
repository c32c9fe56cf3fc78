"""What a node depends on: a carrier that delivers frames to peers, and a place to write records."""

from __future__ import annotations

from typing import Any, Protocol

from testbed.node.frames import Frame


class Carrier(Protocol):
    """Delivers frames to peers."""

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a frame. PeerLost if the peer cannot be reached."""
        ...

    def die(self) -> None:
        """Reset every connection, as if the process had been killed."""
        ...


class Records(Protocol):
    """Where a node records what happens."""

    def write(self, table: str, **row: Any) -> None:
        """Add a row to a table."""
        ...
