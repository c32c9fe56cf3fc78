"""One message on its way out: with slow start, a window of bytes each round trip.

Uses callbacks instead of a task, because a run of a thousand nodes has millions of these steps.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable

from testbed.engines.sim.fluid import Flow
from testbed.engines.sim.tcp.connection import Connection
from testbed.engines.sim.tcp.cwnd import SEGMENT

MAX_PIECES = 16
"""A connection that keeps its path full sends a message in at most this many pieces, so that huge ones stay cheap."""

OnSent = Callable[[float], None]
"""Called when the last byte has left, with the seconds that it waits behind other connections' bytes in the queues."""


class Departure:
    """Sends the bytes of one message on a connection until all have left or `cancel` is called."""

    __slots__ = (
        "_arrived", "_begun", "_connection", "_counted", "_flow", "_full", "_left", "_loop", "_on_sent", "_size",
        "_small", "_timer",
    )  # fmt: skip

    def __init__(self, connection: Connection, size: float, small: bool, slow_start: bool, on_sent: OnSent) -> None:
        self._connection, self._size, self._small, self._on_sent = connection, size, small, on_sent
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._flow: Flow | None = None
        self._full = False
        self._arrived = False
        """Whether the window's first byte has arrived, so that the timer is for its acknowledgement."""
        self._counted = 0
        """segments already checked for random loss."""
        self._begun = 0.0
        """when the current piece began to leave."""
        if slow_start:
            self._left = size
            connection.window.resume(self._loop.time(), connection.last_used)
            self._send_more()
        else:
            self._left = 0.0
            self._flow = connection.wires.start(connection.path, size, self._piece_has_left)

    @property
    def flowing(self) -> bool:
        """Whether bytes leave at this moment."""
        return self._flow is not None

    def cancel(self) -> None:
        """Drop the rest of the message."""
        if self._flow is not None:
            self._connection.wires.stop(self._flow)
        if self._timer is not None:
            self._timer.cancel()

    def reschedule(self) -> None:
        """Reset the timer after links have changed, because what it waits for now comes at another time."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._await_acknowledgement()

    def _send_more(self) -> None:
        window = self._connection.window
        if window.room:
            in_large_pieces = window.full and not self._connection.losses.probability
            piece = window.room if not in_large_pieces else max(window.room, self._size / MAX_PIECES)
            piece = min(self._left, piece)
            self._begun = self._loop.time()
            window.use(piece)
            self._left -= piece
            self._flow = self._connection.wires.start(
                self._connection.path, piece, self._piece_has_left, self._connection
            )
        elif window.begun == -math.inf:
            self._new_round()
        else:
            self._arrived = False
            self._await_acknowledgement()

    def _await_acknowledgement(self) -> None:
        """Wait for the first byte to arrive, and then for its acknowledgement, whose time is known only by then."""
        if self._arrived:
            self._call_at(self._connection.window.ack_due, self._acknowledged)
        else:
            self._call_at(self._connection.first_arrival, self._first_byte_arrived)

    def _piece_has_left(self) -> None:
        self._flow, self._connection.last_used = None, self._loop.time()
        if self._connection.losses.probability and self._size:
            self._lose_randomly()
        if self._left > 0:
            self._send_more()
        else:
            self._on_sent(self._connection.window.queue_delay)

    def _lose_randomly(self) -> None:
        """Draw which segments of the piece that has left are lost and have to be sent again."""
        connection, whole = self._connection, math.ceil(self._size / SEGMENT)
        before, self._counted = self._counted, math.ceil((self._size - self._left) / SEGMENT)
        segments, lasted = self._counted - before, self._loop.time() - self._begun
        for place in connection.losses.lost_among(segments):
            left = self._begun + lasted * (place + 1) / segments
            repair = connection.losses.repair_time(connection.round_trip, whole - before - place - 1, whole == 1)
            arrival = left + connection.window.queue_delay + repair + connection.delay
            connection.window.lose(arrival, (segments - place) * SEGMENT)

    def _first_byte_arrived(self) -> None:
        window = self._connection.window
        self._timer, self._full, self._arrived = None, self._loop.time() >= window.ack_due, True
        self._await_acknowledgement()

    def _acknowledged(self) -> None:
        self._timer = None  # the timer refers back to this object, and reference cycles stay in memory for long
        self._connection.window.acknowledged()
        self._new_round()

    def _new_round(self) -> None:
        """Begin a round behind what is in the queues by now."""
        connection, now = self._connection, self._loop.time()
        queue_delay = connection.wires.queueing_delay(connection.path, connection, bursts=self._small)
        others = 0.0 if self._small else connection.wires.queued_payload(connection.path, connection)
        connection.begin(now, queue_delay, self._full, others)
        self._full = False
        self._send_more()

    def _call_at(self, when: float, callback: Callable[[], None]) -> None:
        if when <= self._loop.time():
            callback()
        else:
            self._timer = self._loop.call_at(when, callback)
