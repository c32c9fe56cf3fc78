"""Round-based model of the TCP congestion window.

A round carries one window of data and lasts from its first byte until that byte is acknowledged. The window grows with
each round until it exceeds the capacity of the path and its queue. The caller supplies all times.
"""

import math

from testbed.engines.sim.flow.tcp.congestion_avoidance import CUBIC_ALPHA, CUBIC_C, DECREASE_FACTOR, CongestionAvoidance
from testbed.network.model import MSS

INITIAL_WINDOW = 10 * MSS
"""Initial window in bytes (RFC 6928)."""
MIN_RTO = 0.2
"""Minimum retransmission timeout in seconds. Linux adds this value to the RTT."""
HYSTART_LOW_WINDOW = 16 * MSS
"""Window in bytes below which HyStart is inactive."""
HYSTART_DELAY_MIN, HYSTART_DELAY_MAX = 0.004, 0.016
"""Bounds in seconds on the delay increase (RTT / 8) that ends slow start."""
BYTES_PER_ACK = 5 * MSS
"""Bytes covered by one ACK with segmentation offload."""
HYSTART_MIN_SAMPLES = 8 * BYTES_PER_ACK
"""Bytes that must be acknowledged before HyStart detects a delay increase."""
HYSTART_ACK_DELTA = 0.002
"""Maximum spacing within an ACK train, in seconds. A long train also ends slow start."""
CUBIC_INITIAL_GROWTH = 0.05
"""Least relative growth per round of CUBIC before its first loss, as in the packet model's specification."""


def rescale_deadline(deadline: float, propagation: float, now: float, factor: float) -> float:
    """Scale the time remaining until `deadline` by `factor`, except for the final `propagation` seconds."""
    wait = deadline - propagation - now
    return deadline + wait * (factor - 1) if wait > 0 else deadline


class CongestionWindow:
    """Sender-side congestion window for one connection."""

    def __init__(
        self, rtt: float, capacity: float, queue: float, congestion: str, restart: bool, max_size: float = math.inf
    ) -> None:
        """Initialise the window for a path (see `set_path`). `restart` enables slow start after idle."""
        self.max_size = max_size
        """Bytes in flight that the socket buffers allow."""
        self.size = min(float(INITIAL_WINDOW), max_size)
        """Congestion window in bytes."""
        self.round_start = -math.inf
        """Start time of the current round."""
        self.queue_delay = 0.0
        """Queueing delay of this round caused by other connections, in seconds."""
        self.ack_delay = 0.0
        """Queueing delay of the first ACK on the reverse path, in seconds."""
        self.saturated = False
        """Whether the path is saturated, so that the sender never waits for an ACK."""
        self.recovered_at = -math.inf
        """Arrival time of the last retransmission, until which later data is head-of-line blocked."""
        self._bytes_sent = self.size
        self._was_idle = True
        """Whether the round started with no data in flight."""
        self._ssthresh = math.inf
        """Slow start threshold in bytes."""
        self._cubic_time = 0.0
        """Time relative to the origin of the cubic function, in seconds, counting only cwnd-limited rounds."""
        self._origin = 0.0
        """Window in bytes at the last loss or at the end of slow start."""
        self._min_growth = CUBIC_INITIAL_GROWTH
        """Least relative growth per round in congestion avoidance."""
        self._slow_start = True
        """Whether the window last grew in slow start."""
        self._drop_offset = math.inf
        """Byte offset in this round at which the queue overflows."""
        self._drained = 0.0
        """Bytes of this round that had left the queue when the sender last paused."""
        self._max_in_flight = math.inf
        """Maximum bytes in flight in this round without overflowing the queue."""
        self._recovery_rounds = 0
        """Remaining rounds of loss recovery."""
        self._loss_offset = math.inf
        """Byte offset of the first random loss in this round."""
        self._avoidance: CongestionAvoidance | None = None
        """Congestion avoidance after the first random loss."""
        self.set_path(rtt, capacity, queue)
        self._propagation = rtt
        """RTT of this round in seconds, excluding queueing."""
        self._congestion = congestion
        self._restart = restart and congestion != "bbr"  # Linux BBR retains its rate while idle

    def set_path(self, rtt: float, capacity: float, queue: float) -> None:
        """Update the path properties.

        Args:
            rtt: Round-trip time in seconds, excluding queueing.
            capacity: Bottleneck capacity in payload bytes/s.
            queue: Bottleneck queue size in payload bytes.
        """
        self._rtt, self._capacity, self._queue = rtt, capacity, queue
        self._bdp = capacity * rtt if capacity < math.inf else math.inf

    def rescale(self, now: float, forward: float, reverse: float, propagation: float) -> None:
        """Adjust the current round after a link change.

        `forward` and `reverse` scale the queueing delay in each direction. `propagation` is the round's new RTT in
        seconds, excluding queueing.
        """
        wait = self.round_start + self.queue_delay - now
        self.queue_delay *= forward
        if wait > 0:
            self.round_start = now + wait * forward - self.queue_delay
        self.ack_delay *= reverse
        self._propagation = propagation
        self.recovered_at = rescale_deadline(self.recovered_at, 1.5 * self._rtt, now, forward)

    @property
    def available(self) -> float:
        """Bytes that may still be sent in this round."""
        usable = self.size if self._avoidance is None else self.size // MSS * MSS
        return max(0.0, usable - self._bytes_sent)

    @property
    def is_steady(self) -> bool:
        """Whether this round is unused, and every later one would carry `max_size` bytes too."""
        return self.available == self.max_size and self._drop_offset == math.inf and not self._recovery_rounds

    @property
    def ack_due(self) -> float:
        """Current estimate of the arrival time of the round's first ACK."""
        return self.round_start + self.queue_delay + self._propagation + self.ack_delay

    def consume(self, size: float) -> None:
        """Count `size` bytes as sent in this round."""
        self._bytes_sent += size
        if self._bytes_sent - self._drained > self._drop_offset:
            self._on_overflow()

    def start_round(self, now: float, queue_delay: float, saturated: bool) -> None:
        """Start a round. `queue_delay` is the delay due to standing queues, in seconds."""
        self._was_idle = self.round_start == -math.inf
        in_flight = 0.0 if self._was_idle else self._bytes_sent
        delayed_ack = 0.0
        if self._avoidance is not None:  # lossy paths have no GSO, and every second segment is acknowledged
            delayed_ack = 2 * MSS / self._capacity
            if not self._was_idle:
                self._avoidance.advance(now - self.round_start)
        self.round_start, self.queue_delay, self.ack_delay, self.saturated = now, queue_delay, 0.0, saturated
        self._bytes_sent, self._drop_offset, self._propagation = 0.0, math.inf, self._rtt + delayed_ack
        self._drained = 0.0
        self.size = min(self.size, self.max_size)
        # Other connections' backlog is not subtracted, because this connection would then suffer all the drops.
        self._max_in_flight = self._queue + min(in_flight, self._bdp)
        if self.size > self._max_in_flight and not self._recovery_rounds and self._congestion in DECREASE_FACTOR:
            self._drop_offset = self._find_drop_offset(in_flight)

    def _find_drop_offset(self, in_flight: float) -> float:
        """Return the byte offset at which the queue overflows, given `in_flight` bytes at the start of the round."""
        headroom, growth = max(0.0, self._max_in_flight - in_flight), self.size - in_flight
        if self._was_idle:  # the window is sent as one burst
            return headroom
        if self._slow_start:  # two bytes are sent per byte acknowledged
            return 2 * headroom
        return self.size * headroom / growth if growth > 0 else 0.0

    def resume(self, now: float, last_used: float) -> None:
        """Prepare for a new message, given that the previous one finished sending at `last_used`.

        The current round ends if its first ACK has arrived. The window is halved for each RTO of idle time (RFC 2861).
        The first RTO is extended by one RTT, because the sender's RTT estimate includes self-induced queueing. This
        term was fitted to emulated runs; without it, transfer times are overestimated by up to 10%.
        """
        if now == last_used:  # treat back-to-back messages as one transfer
            return
        if now < self.ack_due:
            self._drained = self._bytes_sent  # the connection's queue is empty, so a paced sender does not overflow it
            return
        if self.round_start > -math.inf:
            self._recovery_rounds = min(self._recovery_rounds, 1)
            self.on_ack()
        self.round_start, self._bytes_sent = -math.inf, self.size
        rto = self._rtt + MIN_RTO
        idle = now - last_used - self._rtt
        if self._restart and idle > rto and self.size > INITIAL_WINDOW:
            self._ssthresh = max(self._ssthresh, 0.75 * self.size)
            self.size = max(INITIAL_WINDOW, self.size / 2 ** min(60, int(idle / rto)))

    def on_ack(self) -> None:
        """Update the window once the round's bytes are acknowledged."""
        if self._loss_offset < math.inf:
            self._on_random_loss()
            return
        if self._recovery_rounds:
            self._recovery_rounds -= 1
            if not self._recovery_rounds:
                self.size = self._ssthresh
            return
        delay = self.queue_delay + self.ack_delay
        if self._congestion == "cubic" and self.size >= HYSTART_LOW_WINDOW:
            self._ssthresh = min(self._ssthresh, self.size + self._check_hystart(delay))
        self._slow_start = self.size < self._ssthresh
        if self._slow_start:
            cwnd = self.size + self._bytes_sent
            if self._was_idle:  # an application-limited window grows to at most twice the flight size
                cwnd = max(self.size, min(cwnd, 2 * self._bytes_sent))
            self.size = min(cwnd, self._ssthresh)
        elif self._avoidance is not None:
            cwnd = self._avoidance.grow(self.size / MSS, self._bytes_sent / MSS, self._rtt)
            self.size = cwnd * MSS
        elif self._bytes_sent >= self.size:
            self.size += self._compute_increase(delay)
        self.size = min(self.size, self.max_size)
        if self._congestion not in DECREASE_FACTOR:
            self.size = min(self.size, max(INITIAL_WINDOW, self._bdp + self._queue))

    def _check_hystart(self, delay: float) -> float:
        """Return the window growth in bytes before HyStart ends slow start, or infinity if it does not trigger."""
        if self._capacity == math.inf:
            return math.inf
        duration = self._bytes_sent / self._capacity
        is_train = duration > self._rtt / 2 and BYTES_PER_ACK / self._capacity <= HYSTART_ACK_DELTA
        train = self._bdp / 2 if is_train else math.inf
        self_delay = max(0.0, duration - self._rtt)
        bound = min(max(self._rtt / 8, HYSTART_DELAY_MIN), HYSTART_DELAY_MAX)
        return min(train, HYSTART_MIN_SAMPLES if delay + self_delay > bound else math.inf)

    def _compute_increase(self, delay: float) -> float:
        """Return the per-round increase in congestion avoidance, in bytes. CUBIC catches up quickly after idling."""
        if self._congestion == "reno":
            return MSS
        self._origin = self._origin or self.size
        self._cubic_time += self._rtt + delay
        deficit = self._origin + MSS * CUBIC_C * self._cubic_time**3 - self.size
        return max(MSS * CUBIC_ALPHA, self._min_growth * self.size, min(deficit, self.size / 2))

    def record_loss(self, until: float, bytes_after: float) -> None:
        """Record a random loss that is recovered at `until` and followed by `bytes_after` bytes in its round."""
        self.recovered_at = max(self.recovered_at, until)
        if self._congestion in DECREASE_FACTOR:
            self._loss_offset = min(self._loss_offset, self._bytes_sent - bytes_after)

    def _on_random_loss(self) -> None:
        """Reduce the window after a random loss, accounting for its growth until the loss was detected."""
        size = self.size if self.size >= self._ssthresh else min(self.size + self._loss_offset, self._ssthresh)
        self._avoidance = self._avoidance or CongestionAvoidance(self._congestion)
        self.size = self._ssthresh = self._avoidance.on_loss(size / MSS) * MSS
        self._loss_offset = math.inf

    def _on_overflow(self) -> None:
        """Handle a tail drop, which is retransmitted once later data is acknowledged.

        Real slow start overshoots by a factor of two and takes several lossy rounds to converge. The model sets the
        final window immediately.
        """
        self.recovered_at = self.round_start + (self._drained + self._drop_offset) / self._capacity + 1.5 * self._rtt
        if not self._was_idle:  # the retransmission waits behind a full queue
            self.recovered_at += self._queue / self._capacity
        self._min_growth = 0.0
        factor = DECREASE_FACTOR[self._congestion]
        self._origin = max(INITIAL_WINDOW, min(self.size, self._max_in_flight))
        self._cubic_time = -((self._origin / MSS * (1 - factor) / CUBIC_C) ** (1 / 3))
        self._ssthresh = max(INITIAL_WINDOW, factor * self._origin)
        self.size = max(INITIAL_WINDOW, min(self.size, self._max_in_flight))
        self._drop_offset, self._recovery_rounds = math.inf, 2
        if self._avoidance is not None:
            self._ssthresh = self._avoidance.on_loss(self._origin / MSS) * MSS
