"""Transport and record-writer interfaces used by a node."""

from collections.abc import Callable
from typing import Any, Protocol

from testbed.node.wire.wire_format import Frame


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


def open_table(writer: RecordWriter, table: str, *columns: str) -> Callable[[tuple[Any, ...]], None]:
    """Return a function that adds a row, given as a tuple. A writer may offer a faster one under the same name."""
    if (open_directly := getattr(writer, "open_table", None)) is not None:
        return open_directly(table, columns)  # type: ignore[no-any-return]
    return lambda values: writer.write(table, **dict(zip(columns, values, strict=True)))
