"""One direction between two nodes: its path through the network, its congestion window, and who may send on it."""

from __future__ import annotations

import asyncio
import math
from typing import Protocol

from testbed.engines.sim.flow_scheduler import Wires, on_the_wire
from testbed.engines.sim.tcp.cwnd import FRAME, SEGMENT, Window
from testbed.engines.sim.tcp.in_flight import Flight
from testbed.engines.sim.tcp.losses import Losses
from testbed.network.model import Tcp


class Outgoing(Protocol):
    """What a connection has to know about the message that is leaving."""

    @property
    def flowing(self) -> bool:
        """Whether bytes leave at this moment."""

    def reschedule(self) -> None:
        """Reset the timer after links have changed, because what it waits for now comes at another time."""

    def cancel(self) -> None:
        """Drop the rest of the message."""


class Connection:
    """Carries one message after the other."""

    __slots__ = (
        "_ends", "_loop", "_travel", "delay", "flight", "last_used", "losses", "opened", "outgoing", "path", "reverse",
        "round_trip", "turn", "waiting", "window", "wires",
    )  # fmt: skip

    def __init__(self, wires: Wires, source: str, target: str, tcp: Tcp, losses: Losses) -> None:
        self.wires, self._ends, self.losses = wires, (source, target), losses
        self._loop = asyncio.get_running_loop()
        self.window = Window(*self._look_up(), tcp.congestion, tcp.slow_start_after_idle)
        wires.subscribe(self._links_changed)
        self._travel = self.delay
        """seconds that the first byte of the window's round travels."""
        self.flight = Flight()
        self.turn = asyncio.Lock()
        """Held by the message that is leaving."""
        self.waiting = 0.0
        """bytes of the messages that wait for their turn."""
        self.outgoing: Outgoing | None = None
        self.opened = False
        self.last_used = math.inf
        """seconds; when the last byte left."""

    def _look_up(self) -> tuple[float, float, float]:
        """Look up the current path, and return its properties as `Window.set_path` takes them."""
        source, target = self._ends
        self.path, self.reverse = self.wires.paths.path(source, target), self.wires.paths.path(target, source)
        self.delay = self.path.delay
        self.round_trip = self.delay + self.reverse.delay
        self.losses.set_probability(self.path.loss)
        capacity, queue = (size * SEGMENT / FRAME for size in (self.path.capacity, self.path.queue))
        return self.round_trip, capacity, queue

    def _links_changed(self) -> None:
        """Adjust to changed links. What is in flight keeps its delay; what is queued leaves at the new rate."""
        now, path, reverse = self._loop.time(), self.path, self.reverse
        first_arrival = self.first_arrival
        self.window.set_path(*self._look_up())
        if (self.path, self.reverse) == (path, reverse):
            return
        if self.outgoing is not None and path.delay > self.delay:
            self.flight.hold((now if self.outgoing.flowing else self.last_used) + path.delay)
        forward, back = (self.wires.slowdown(before) for before in (path, reverse))
        if forward != 1:
            self.flight.rescale(forward, self.round_trip)
        ack_path = self.reverse if now < first_arrival else reverse
        self.window.rescale(now, forward, back, self._travel + ack_path.delay)
        if self.outgoing is not None:
            self.outgoing.reschedule()

    def begin(self, now: float, queue_delay: float, full: bool, others: float) -> None:
        """Begin a round, as `Window.begin` does."""
        self.window.begin(now, queue_delay, full, others)
        self._travel = self.delay
        self._loop.call_at(self.first_arrival, self._acknowledge, now)

    @property
    def bursts(self) -> bool:
        """Whether its queue runs empty each round."""
        return not self.window.full

    @property
    def first_arrival(self) -> float:
        """When the first byte of the window's round arrives."""
        return self.window.begun + self.window.queue_delay + self._travel

    def in_queue(self, left: float, rate: float) -> float:
        """Bytes on the wire that are queued at the slowest port, while `left` bytes of a piece leave at `rate`.

        A connection that keeps its path full has a whole window out all the time, part of which is propagating and not
        queued.
        """
        if self.window.full:
            return max(0.0, min(left, on_the_wire(self.window.size) - rate * self.round_trip))
        return left + on_the_wire(min(self.window.room, self.waiting))

    def _acknowledge(self, begun: float) -> None:
        """Send the acknowledgement of the first byte of the round that began at `begun`, which has arrived."""
        if self.window.begun == begun:
            self.window.ack_delay = self.wires.queueing_delay(self.reverse, self, bursts=True)
