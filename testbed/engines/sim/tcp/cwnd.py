"""The congestion window of a connection: how many bytes may be in flight, and so how fast messages leave.

Pure: times are passed in. Bytes leave in rounds. A round begins with its first byte, lasts until that byte's
acknowledgement is back, and holds a window of bytes; acknowledged bytes let the window grow, until more bytes
leave than fit into the path and its queue.
"""

from __future__ import annotations

import math

from testbed.engines.sim.tcp.congestion_avoidance import CUBIC_GROWTH, DECREASE_FACTOR, FRIENDLY_GROWTH, Avoidance

SEGMENT, FRAME = 1448, 1514
"""bytes of payload in a full TCP segment with timestamps, and of its Ethernet frame."""
INITIAL_WINDOW = 10 * SEGMENT
"""bytes; RFC 6928."""
MIN_RTO = 0.2
"""seconds; Linux's minimum retransmission timeout, which is added to the round trip."""
HYSTART_LOW_WINDOW = 16 * SEGMENT
"""bytes; in smaller windows CUBIC ignores delays."""
HYSTART_DELAY_MIN, HYSTART_DELAY_MAX = 0.004, 0.016
"""seconds; slow start ends when a round is late by an eighth of the round trip, clamped to these bounds."""
BUNDLE = 5 * SEGMENT
"""bytes that one acknowledgement covers where segments travel in bundles."""
HYSTART_MIN_SAMPLES = 8 * BUNDLE
"""bytes; CUBIC needs this many acknowledgements to see that a round is late."""
HYSTART_ACK_DELTA = 0.002
"""seconds; acknowledgements closer together than this form a train, whose length ends slow start too."""


def rescheduled(due: float, travels: float, now: float, factor: float) -> float:
    """Return the new time of what was `due`, if all but its last `travels` seconds takes `factor` times as long."""
    waits = due - travels - now
    return due + waits * (factor - 1) if waits > 0 else due


class Window:
    """The sender's congestion window of one connection."""

    def __init__(self, round_trip: float, capacity: float, queue: float, congestion: str, restart: bool) -> None:
        """The path is as in `set_path`; with `restart`, the window shrinks after idle periods."""
        self.size = float(INITIAL_WINDOW)
        """bytes that may be in flight."""
        self.begun = -math.inf
        """when the round began"""
        self.queue_delay = 0.0
        """seconds that the round's bytes wait behind other connections' bytes in the queue."""
        self.ack_delay = 0.0
        """seconds that the first acknowledgement waits in the queues of the reverse path."""
        self.full = False
        """Whether acknowledgements come as fast as bytes leave, so that nothing waits for the round's end."""
        self.repaired = -math.inf
        """when the last retransmission arrives; what was sent after the lost bytes is not delivered before."""
        self._used = self.size
        self._alone = True
        """Whether nothing was in flight when the round began."""
        self._threshold = math.inf
        """bytes; slow start ends here"""
        self._since = 0.0
        """seconds of fully used rounds since CUBIC's curve was at its origin"""
        self._origin = 0.0
        """bytes; the window where slow start ended or bytes were lost"""
        self._slow_start = True
        """Whether the window last grew in slow start."""
        self._overflow = math.inf
        """offset in this round of the byte that finds the queue full"""
        self._fits = math.inf
        """bytes that may be in flight in this round before the queue is full."""
        self._recovering = 0
        """rounds until a loss is repaired"""
        self._lost_at = math.inf
        """bytes of this round before its first random loss."""
        self._avoidance: Avoidance | None = None
        """Congestion avoidance after the first random loss."""
        self.set_path(round_trip, capacity, queue)
        self._propagation = round_trip
        """seconds that this round's first byte and its acknowledgement travel, without queues."""
        self._congestion = congestion
        self._restart = restart and congestion != "bbr"  # Linux's BBR keeps its rate from before the pause

    def set_path(self, round_trip: float, capacity: float, queue: float) -> None:
        """Set the path's properties from now on.

        `round_trip` in seconds without queues, `capacity` in bytes/s of payload, `queue` in bytes of payload that
        fit before the slowest port.
        """
        self._round_trip, self._capacity, self._queue = round_trip, capacity, queue
        self._product = capacity * round_trip if capacity < math.inf else math.inf

    def rescale(self, now: float, forward: float, reverse: float, propagation: float) -> None:
        """Adjust the current round to links that have changed.

        Queues on the forward and reverse path now take `forward` and `reverse` times as long to drain; the round's
        first byte and its acknowledgement travel for `propagation` seconds in all.
        """
        waits = self.begun + self.queue_delay - now
        self.queue_delay *= forward
        if waits > 0:
            self.begun = now + waits * forward - self.queue_delay
        self.ack_delay *= reverse
        self._propagation = propagation
        self.repaired = rescheduled(self.repaired, 1.5 * self._round_trip, now, forward)

    @property
    def room(self) -> float:
        """Bytes that may still leave in this round."""
        whole = self.size if self._avoidance is None else self.size // SEGMENT * SEGMENT
        return max(0.0, whole - self._used)

    @property
    def ack_due(self) -> float:
        """When the round's first acknowledgement is back, as far as is known."""
        return self.begun + self.queue_delay + self._propagation + self.ack_delay

    def use(self, size: float) -> None:
        """Count `size` bytes as sent in this round."""
        self._used += size
        if self._used > self._overflow:
            self._on_overflow()

    def begin(self, now: float, queue_delay: float, full: bool, others: float = 0.0) -> None:
        """Begin a round.

        Its bytes wait for `queue_delay` seconds behind standing queues; `others` are all bytes that other connections
        have in the slowest port's queue.
        """
        self._alone = self.begun == -math.inf
        in_flight = 0.0 if self._alone else self._used
        pair = 0.0
        if self._avoidance is not None:  # segments then travel singly, and every second one is acknowledged
            pair = 2 * SEGMENT / self._capacity
            if not self._alone:
                self._avoidance.elapse(now - self.begun)
        self.begun, self.queue_delay, self.ack_delay, self.full = now, queue_delay, 0.0, full
        self._used, self._overflow, self._propagation = 0.0, math.inf, self._round_trip + pair
        self._fits = max(0.0, self._queue - others) + min(in_flight, self._product)
        if self.size > self._fits and not self._recovering and self._congestion in DECREASE_FACTOR:
            self._overflow = self._first_overflow(in_flight)

    def _first_overflow(self, in_flight: float) -> float:
        """Return the offset of the byte that finds the queue full, with `in_flight` bytes as the round begins."""
        room, growth = max(0.0, self._fits - in_flight), self.size - in_flight
        if self._alone:  # all leave at once
            return room
        if self._slow_start:  # two leave for each byte that is acknowledged
            return 2 * room
        return self.size * room / growth if growth > 0 else 0.0

    def resume(self, now: float, last_used: float) -> None:
        """Begin a message; the last byte of the one before it left at `last_used`.

        A round whose first acknowledgement is back is over. After an idle period the window is halved for each
        timeout that has passed (RFC 2861). The first comes a round trip later than the propagation delay alone
        suggests, because the sender's estimate includes the time that the message itself spent in the queue. This
        amount was fitted to emulated runs; without it, times come out up to a tenth too late.
        """
        if now < self.ack_due or now == last_used:  # back-to-back messages count as one
            return
        if self.begun > -math.inf:
            self._recovering = min(self._recovering, 1)
            self.acknowledged()
        self.begun, self._used = -math.inf, self.size
        timeout = self._round_trip + MIN_RTO
        idle = now - last_used - self._round_trip
        if self._restart and idle > timeout and self.size > INITIAL_WINDOW:
            self._threshold = max(self._threshold, 0.75 * self.size)
            self.size = max(INITIAL_WINDOW, self.size / 2 ** min(60, int(idle / timeout)))

    def acknowledged(self) -> None:
        """Update the window once the round's bytes are acknowledged."""
        if self._lost_at < math.inf:
            self._on_random_loss()
            return
        if self._recovering:
            self._recovering -= 1
            if not self._recovering:
                self.size = self._threshold
            return
        late = self.queue_delay + self.ack_delay
        if self._congestion == "cubic" and self.size >= HYSTART_LOW_WINDOW:
            self._threshold = min(self._threshold, self.size + self._hystart(late))
        self._slow_start = self.size < self._threshold
        if self._slow_start:
            grown = self.size + self._used
            if self._alone:  # a lone round proves no more than twice the bytes that it had in flight
                grown = max(self.size, min(grown, 2 * self._used))
            self.size = min(grown, self._threshold)
        elif self._avoidance is not None:
            grown = self._avoidance.grown(self.size / SEGMENT, self._used / SEGMENT, self._round_trip)
            self.size = grown * SEGMENT
        elif self._used >= self.size:
            self.size += self._avoidance_growth(late)
        if self._congestion not in DECREASE_FACTOR:
            self.size = min(self.size, max(INITIAL_WINDOW, self._product + self._queue))

    def _hystart(self, late: float) -> float:
        """Return the bytes by which the window still grows before CUBIC's HyStart ends slow start; infinite if not."""
        if self._capacity == math.inf:
            return math.inf
        lasts = self._used / self._capacity
        train = (
            self._product / 2
            if lasts > self._round_trip / 2 and BUNDLE / self._capacity <= HYSTART_ACK_DELTA
            else math.inf
        )
        own = max(0.0, lasts - self._round_trip)
        bound = min(max(self._round_trip / 8, HYSTART_DELAY_MIN), HYSTART_DELAY_MAX)
        return min(train, HYSTART_MIN_SAMPLES if late + own > bound else math.inf)

    def _avoidance_growth(self, late: float) -> float:
        """Return the bytes that a round adds after slow start. CUBIC soon regains what a pause took from its curve."""
        if self._congestion == "reno":
            return SEGMENT
        self._origin = self._origin or self.size
        self._since += self._round_trip + late
        missing = self._origin + SEGMENT * CUBIC_GROWTH * self._since**3 - self.size
        return max(SEGMENT * FRIENDLY_GROWTH, min(missing, self.size / 2))

    def lose(self, until: float, behind: float) -> None:
        """Record a random loss that is repaired at `until`; `behind` bytes of its round have left after it."""
        self.repaired = max(self.repaired, until)
        if self._congestion in DECREASE_FACTOR:
            self._lost_at = min(self._lost_at, self._used - behind)

    def _on_random_loss(self) -> None:
        """Shrink the window when the sender learns of a random loss; until then it grew."""
        size = self.size if self.size >= self._threshold else min(self.size + self._lost_at, self._threshold)
        self._avoidance = self._avoidance or Avoidance(self._congestion)
        self.size = self._threshold = self._avoidance.after_loss(size / SEGMENT) * SEGMENT
        self._lost_at = math.inf

    def _on_overflow(self) -> None:
        """Handle a byte that found the queue full: it is sent again once something after it is acknowledged.

        Real slow start overshoots by as much again as fits, and loses more over several rounds, before the window
        has the size that it gets here at once.
        """
        self.repaired = self.begun + self._overflow / self._capacity + 1.5 * self._round_trip
        if not self._alone:  # the queue is still full when the byte is sent again
            self.repaired += self._queue / self._capacity
        factor = DECREASE_FACTOR[self._congestion]
        self._origin = max(INITIAL_WINDOW, min(self.size, self._fits))
        self._since = -((self._origin / SEGMENT * (1 - factor) / CUBIC_GROWTH) ** (1 / 3))
        self._threshold = max(INITIAL_WINDOW, factor * self._origin)
        self.size = max(INITIAL_WINDOW, min(self.size, self._fits))
        self._overflow, self._recovering = math.inf, 2
        if self._avoidance is not None:
            self._threshold = self._avoidance.after_loss(self._origin / SEGMENT) * SEGMENT
