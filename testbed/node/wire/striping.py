"""Striping of vectors across parallel connections, and their in-order reassembly.

Each stripe is a frame with the message's tag, version and metadata. Every message has exactly one stripe on each
connection, so reassembly needs no sequence numbers.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence

import numpy as np

from testbed.api import Vector, split_evenly
from testbed.node.wire.sender import FrameSender
from testbed.node.wire.wire_format import Frame, FrameHeader, replace_body


def split_frame(frame: Frame, count: int) -> list[Frame]:
    """Split a frame's vector and padding into `count` equal stripes."""
    assert frame.vector is not None
    chunks = zip(split_evenly(len(frame.vector), count), split_evenly(frame.padding, count), strict=True)
    return [replace_body(frame, frame.vector[chunk], padding.stop - padding.start) for chunk, padding in chunks]


def join_stripes(stripes: Sequence[tuple[FrameHeader, Vector]]) -> tuple[FrameHeader, Vector]:
    """Reassemble a message from its stripes."""
    headers, vectors = [header for header, _ in stripes], [vector for _, vector in stripes]
    payload, padding, size = (sum(getattr(header, key) for header in headers) for key in ("payload", "padding", "size"))
    return headers[0]._replace(payload=payload, padding=padding, size=size), np.concatenate(vectors)


class StripedSender:
    """Parallel connections to a peer that are used, closed and replaced as a unit."""

    def __init__(self, connections: Sequence[FrameSender]) -> None:
        self._connections = connections

    @property
    def closed(self) -> bool:
        return any(connection.closed for connection in self._connections)

    def close(self, reset: bool = False) -> None:
        """Close all connections. See `FrameSender.close`."""
        for connection in self._connections:
            connection.close(reset)

    async def send(self, frame: Frame, control: FrameSender | None = None) -> None:
        """Stripe a frame across the connections. See `FrameSender.send`.

        Cancellation closes all connections if the frame has been partially written.
        """
        stripes = zip(self._connections, split_frame(frame, len(self._connections)), strict=True)
        tasks = [asyncio.ensure_future(connection.send(stripe, control)) for connection, stripe in stripes]
        try:
            await asyncio.gather(*tasks)
        except BaseException:
            for task in tasks:
                task.cancel()
            results = await asyncio.gather(*tasks, return_exceptions=True)
            if self.closed or None in results:
                self.close()
            raise


class ReorderBuffer:
    """Buffer that preserves message order across a peer's successive bulk connections.

    A replaced connection may still have complete messages in flight, so later messages are buffered until it closes.
    """

    def __init__(self, deliver: Callable[[FrameHeader, Vector], None]) -> None:
        self._deliver = deliver
        self._current = 1
        """ID of the oldest open connection."""
        self._closed: set[int] = set()
        self._pending: dict[int, list[tuple[FrameHeader, Vector]]] = {}

    def receive(self, conn_id: int, header: FrameHeader, vector: Vector) -> None:
        """Deliver a message, or buffer it if an older connection is still open."""
        if conn_id == self._current:
            self._deliver(header, vector)
        else:
            self._pending.setdefault(conn_id, []).append((header, vector))

    def mark_closed(self, conn_id: int) -> None:
        """Mark a connection as closed and deliver the messages it was blocking."""
        self._closed.add(conn_id)
        while self._current in self._closed:
            self._closed.discard(self._current)
            self._current += 1
            for header, vector in self._pending.pop(self._current, []):
                self._deliver(header, vector)


class StripeAssembler:
    """Reassembler for one peer's striped vectors.

    Connection IDs are consecutive. Each generation of `streams` connections appears to `output` as a single connection.
    """

    def __init__(self, output: ReorderBuffer, streams: int) -> None:
        self._output, self._streams = output, streams
        self._queues: dict[int, list[deque[tuple[FrameHeader, Vector]]]] = {}
        """Stripes of incomplete messages, by generation and stream."""
        self._num_closed: dict[int, int] = {}
        """Number of closed connections per generation."""

    def receive(self, conn_id: int, header: FrameHeader, vector: Vector) -> None:
        """Buffer a stripe and forward the message once it is complete."""
        generation, stream = divmod(conn_id - 1 + self._streams, self._streams)  # IDs and generations start at 1
        queues = self._queues.setdefault(generation, [deque() for _ in range(self._streams)])
        queues[stream].append((header, vector))
        if all(queues):
            self._output.receive(generation, *join_stripes([queue.popleft() for queue in queues]))

    def mark_closed(self, conn_id: int) -> None:
        """Mark a connection as closed."""
        generation = (conn_id - 1) // self._streams + 1
        self._num_closed[generation] = self._num_closed.get(generation, 0) + 1
        if self._num_closed[generation] == self._streams:
            self._queues.pop(generation, None)
            self._output.mark_closed(generation)
