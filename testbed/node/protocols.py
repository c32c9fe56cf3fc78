"""Transport and record-writer interfaces used by a node."""

from __future__ import annotations

from typing import Any, Protocol

from testbed.node.wire_format import Frame


class FrameTransport(Protocol):
    """Interface for sending frames to peers."""

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a frame.

        Raises:
            PeerLostError: If the peer is unreachable.
        """

    def abort(self) -> None:
        """Reset every connection, as if the process had been killed."""


class RecordWriter(Protocol):
    """Interface for recording a node's events."""

    def write(self, table: str, **row: Any) -> None:
        """Add a row to a table."""
