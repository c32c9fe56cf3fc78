"""Vectors over several connections side by side: cut into ranges by the sender, put together by the receiver.

Each range is a frame with the whole message's tag, version and metadata. Every message has one on every connection, so
the receiver needs no numbers to find those that belong together.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING

from testbed.api import Vector
from testbed.node.frames import Frame, Head
from testbed.node.ranges import cut, joined
from testbed.node.sender import Outgoing

if TYPE_CHECKING:
    from testbed.node.tcp_transport import OrderedVectors


class Streams:
    """Several connections to a peer that share every vector. They are used, closed and replaced together."""

    def __init__(self, connections: Sequence[Outgoing]) -> None:
        self._connections = connections

    @property
    def closed(self) -> bool:
        return any(connection.closed for connection in self._connections)

    def close(self, reset: bool = False) -> None:
        """Close all connections, as `Outgoing.close` does."""
        for connection in self._connections:
            connection.close(reset)

    async def send(self, frame: Frame, small: Outgoing | None = None) -> None:
        """Pass a frame to the kernel, as `Outgoing.send` does.

        If only some of its bytes are on their way when this is cancelled, the connections are closed.
        """
        pieces = zip(self._connections, cut(frame, len(self._connections)), strict=True)
        sending = [asyncio.ensure_future(connection.send(piece, small)) for connection, piece in pieces]
        try:
            await asyncio.gather(*sending)
        except BaseException:
            for one in sending:
                one.cancel()
            outcomes = await asyncio.gather(*sending, return_exceptions=True)
            if self.closed or None in outcomes:
                self.close()
            raise


class Ranges:
    """Puts the ranges of one peer's vectors together.

    Its connections are numbered on and on, and each generation of `streams` of them looks like a single one to
    `vectors`, which gets the whole messages.
    """

    def __init__(self, vectors: OrderedVectors, streams: int) -> None:
        self._vectors, self._streams = vectors, streams
        self._waiting: dict[int, list[deque[tuple[Head, Vector]]]] = {}
        """By generation and connection, ranges of messages that are not there as a whole."""
        self._ended: dict[int, int] = {}
        """how many connections of a generation have."""

    def receive(self, number: int, head: Head, vector: Vector) -> None:
        """Take a range from connection `number`."""
        before, stream = divmod(number - 1, self._streams)
        waiting = self._waiting.setdefault(before + 1, [deque() for _ in range(self._streams)])
        waiting[stream].append((head, vector))
        if all(waiting):
            self._vectors.receive(before + 1, *joined([ranges.popleft() for ranges in waiting]))

    def ended(self, number: int) -> None:
        """Note that connection `number` brings no more."""
        generation = (number - 1) // self._streams + 1
        self._ended[generation] = self._ended.get(generation, 0) + 1
        if self._ended[generation] == self._streams:
            self._waiting.pop(generation, None)
            self._vectors.ended(generation)
