"""Transmission of one message, limited to one congestion window per RTT if slow start is enabled.

Callbacks are used instead of tasks, because a run with 1,000 nodes has millions of rounds.
"""

import asyncio
import math
from collections.abc import Callable

from testbed.engines.sim.flow.fluid import Flow
from testbed.engines.sim.flow.tcp.connection import Connection
from testbed.network.model import MSS

MAX_CHUNKS = 16
"""Maximum chunks per message on a saturated path, which bounds the cost of simulating large messages."""
MIN_FAIR_WINDOW = 0.7
"""Fraction of its fair share at which a window counts as open. CUBIC falls this far after a loss (RFC 9438)."""

OnSent = Callable[[float], None]
"""Callback invoked after the last byte is sent, with its queueing delay due to other connections in seconds."""


class MessageSender:
    """State machine that transmits one message on a connection."""

    __slots__ = (
        "_awaiting_ack", "_chunk_start", "_conn", "_flow", "_is_control", "_loop", "_num_checked", "_on_sent",
        "_remaining", "_rivals", "_saturated", "_size", "_timer",
    )  # fmt: skip

    def __init__(self, conn: Connection, size: float, is_control: bool, slow_start: bool, on_sent: OnSent) -> None:
        self._conn, self._is_control, self._on_sent = conn, is_control, on_sent
        self._size = size / conn.streams
        """Bytes on each stream."""
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._flow: Flow | None = None
        self._saturated = False
        self._awaiting_ack = False
        """Whether the round's first byte has arrived, so that the timer is waiting for its ACK."""
        self._num_checked = 0
        """Number of segments already checked for random loss."""
        self._chunk_start = 0.0
        """Start time of the current chunk."""
        self._rivals = conn.scheduler.senders[conn.path.bottleneck]
        self._rivals.add(conn)
        if slow_start:
            self._remaining = self._size
            conn.window.resume(self._loop.time(), conn.last_used)
            self._send_more()
        else:
            self._remaining = 0.0
            self._flow = conn.scheduler.start(conn.path, size, self._on_chunk_sent, max_rate=conn.max_rate)

    @property
    def is_sending(self) -> bool:
        """Whether data is currently being transmitted."""
        return self._flow is not None

    def cancel(self) -> None:
        """Drop the rest of the message."""
        self._rivals.discard(self._conn)
        if self._flow is not None:
            self._conn.scheduler.stop(self._flow)
        if self._timer is not None:
            self._timer.cancel()

    def reschedule(self) -> None:
        """Rearm the timer, and apply the new RTT to the window's rate, after a link change."""
        if self._flow is not None and self._flow.max_rate < math.inf:
            self._conn.scheduler.set_max_rate(self._flow, self._conn.max_rate)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._wait_for_ack()

    def _send_more(self) -> None:
        window = self._conn.window
        if window.available:
            chunk = self._choose_chunk()
            max_rate = math.inf
            if chunk > window.available:
                window.saturated = True  # ACKs clock the data, so it is not a burst
                max_rate = self._conn.max_rate
            self._chunk_start = self._loop.time()
            window.consume(chunk)
            self._remaining -= chunk
            conn = self._conn
            self._flow = conn.scheduler.start(conn.path, conn.streams * chunk, self._on_chunk_sent, conn, max_rate)
        elif window.round_start == -math.inf:
            self._start_round()
        else:
            self._awaiting_ack = False
            self._wait_for_ack()

    def _choose_chunk(self) -> float:
        """Return the bytes to send as one flow. Rounds that would all be alike are coalesced."""
        window = self._conn.window
        limit = window.available
        if self._conn.losses.probability:
            return min(self._remaining, limit)
        if window.is_steady:  # the last window is separate, because it waits for no ACK
            limit *= max(1, math.ceil(self._remaining / limit) - 1)
        elif self._conn.scheduler.is_coarse and self._has_fair_share():
            limit = self._remaining
        elif window.saturated and window.size < window.max_size:
            limit = max(limit, self._size / MAX_CHUNKS)
        return min(self._remaining, limit)

    def _has_fair_share(self) -> bool:
        """Return whether a long message shares its bottleneck, and the window has reached its part of that."""
        conn = self._conn
        if len(self._rivals) < 2 or self._remaining < MAX_CHUNKS * conn.window.size:
            return False
        fair_window = conn.path.capacity * conn.rtt / len(self._rivals)
        return conn.streams * conn.window.size >= MIN_FAIR_WINDOW * fair_window

    def _wait_for_ack(self) -> None:
        """Wait for the first byte to arrive and then for its ACK, whose delay is unknown until then."""
        if self._awaiting_ack:
            self._call_at(self._conn.window.ack_due, self._on_ack)
        else:
            self._call_at(self._conn.first_arrival, self._on_first_byte)

    def _on_chunk_sent(self) -> None:
        self._flow, self._conn.last_used = None, self._loop.time()
        if self._conn.losses.probability and self._size:
            self._sample_losses()
        if self._remaining > 0:
            self._send_more()
        else:
            self._rivals.discard(self._conn)
            self._on_sent(self._conn.window.queue_delay)

    def _sample_losses(self) -> None:
        """Sample random losses in the chunk just sent and record their recovery times."""
        conn, total = self._conn, math.ceil(self._size / MSS)
        offset, self._num_checked = self._num_checked, math.ceil((self._size - self._remaining) / MSS)
        num_segments, duration = self._num_checked - offset, self._loop.time() - self._chunk_start
        for index in conn.losses.sample_losses(num_segments):
            sent_at = self._chunk_start + duration * (index + 1) / num_segments
            recovery = conn.losses.sample_recovery_time(conn.rtt, total - offset - index - 1, total == 1)
            arrival = sent_at + conn.window.queue_delay + recovery + conn.delay
            conn.window.record_loss(arrival, (num_segments - index) * MSS)

    def _on_first_byte(self) -> None:
        window = self._conn.window
        self._timer, self._saturated, self._awaiting_ack = None, self._loop.time() >= window.ack_due, True
        self._wait_for_ack()

    def _on_ack(self) -> None:
        self._timer = None  # break the reference cycle, since GC runs infrequently
        self._conn.window.on_ack()
        self._start_round()

    def _start_round(self) -> None:
        """Start a round based on the current queue occupancy."""
        conn, now = self._conn, self._loop.time()
        queue_delay = conn.scheduler.get_queue_delay(conn.path, conn, bursts=self._is_control)
        conn.start_round(now, queue_delay, self._saturated)
        self._saturated = False
        self._send_more()

    def _call_at(self, when: float, callback: Callable[[], None]) -> None:
        if when <= self._loop.time():
            callback()
        else:
            self._timer = self._loop.call_at(when, callback)
