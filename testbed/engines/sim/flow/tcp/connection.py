"""State of a simulated unidirectional TCP connection."""

import asyncio
import math
from typing import Protocol

from testbed.engines.sim.flow.scheduler import FlowScheduler, to_wire_bytes
from testbed.engines.sim.flow.tcp.cwnd import CongestionWindow
from testbed.engines.sim.flow.tcp.in_flight import InFlightQueue
from testbed.engines.sim.flow.tcp.losses import LossModel
from testbed.network.model import FRAME_SIZE, MSS, Tcp
from testbed.network.sysctl import compute_max_window


class OutgoingMessage(Protocol):
    """Interface of the message being transmitted."""

    @property
    def is_sending(self) -> bool:
        """Whether data is currently being transmitted."""

    def reschedule(self) -> None:
        """Rearm the timer after a link change."""

    def cancel(self) -> None:
        """Drop the rest of the message."""


class Connection:
    """A connection that transmits messages sequentially.

    It can stand for several parallel `streams`, which advance in lockstep. `window` is then that of each.
    """

    __slots__ = (
        "_endpoints", "_loop", "_round_delay", "delay", "established", "in_flight", "last_used", "losses", "outgoing",
        "path", "pending_bytes", "reverse", "rtt", "scheduler", "send_lock", "streams", "window",
    )  # fmt: skip

    def __init__(
        self, scheduler: FlowScheduler, source: str, target: str, tcp: Tcp, losses: LossModel, streams: int = 1
    ) -> None:
        self.streams = streams
        self.scheduler, self._endpoints, self.losses = scheduler, (source, target), losses
        self._loop = asyncio.get_running_loop()
        congestion = "reno" if tcp.congestion == "dctcp" else tcp.congestion  # no queue of this model marks packets
        self.window = CongestionWindow(
            *self._refresh_path(), congestion, tcp.slow_start_after_idle, compute_max_window(tcp)
        )
        scheduler.subscribe(self._on_link_change)
        self._round_delay = self.delay
        """One-way propagation delay at the start of the current round, in seconds."""
        self.in_flight = InFlightQueue()
        self.send_lock = asyncio.Lock()
        """Lock held while a message is being transmitted."""
        self.pending_bytes = 0.0
        """Total size of the messages waiting for `send_lock`."""
        self.outgoing: OutgoingMessage | None = None
        self.established = False
        self.last_used = math.inf
        """Time at which the last byte was sent."""

    def _refresh_path(self) -> tuple[float, float, float]:
        """Refresh the path and return the arguments for `CongestionWindow.set_path`."""
        source, target = self._endpoints
        self.path = self.scheduler.paths.get_path(source, target)
        self.reverse = self.scheduler.paths.get_path(target, source)
        self.delay = self.path.delay
        self.rtt = self.delay + self.reverse.delay
        self.losses.set_probability(self.path.loss)
        capacity, queue = (size * MSS / FRAME_SIZE / self.streams for size in (self.path.capacity, self.path.queue))
        return self.rtt, capacity, math.inf if self.path.has_backpressure else queue

    def _on_link_change(self) -> None:
        """Handle a link change. Data in flight keeps its delay, and queued data drains at the new rate."""
        now, path, reverse = self._loop.time(), self.path, self.reverse
        first_arrival = self.first_arrival
        self.window.set_path(*self._refresh_path())
        if (self.path, self.reverse) == (path, reverse):
            return
        if self.outgoing is not None and path.delay > self.delay:
            self.in_flight.hold((now if self.outgoing.is_sending else self.last_used) + path.delay)
        forward, backward = (self.scheduler.get_slowdown(old) for old in (path, reverse))
        if forward != 1:
            self.in_flight.rescale(forward, self.rtt)
        ack_path = self.reverse if now < first_arrival else reverse
        self.window.rescale(now, forward, backward, self._round_delay + ack_path.delay)
        if self.outgoing is not None:
            self.outgoing.reschedule()

    def start_round(self, now: float, queue_delay: float, saturated: bool) -> None:
        """Start a round; see `CongestionWindow.start_round`."""
        self.window.start_round(now, queue_delay, saturated)
        self._round_delay = self.delay
        self._loop.call_at(self.first_arrival, self._acknowledge, now)

    @property
    def max_rate(self) -> float:
        """Payload bytes/s that the socket buffers allow."""
        return self.streams * self.window.max_size / self.rtt if self.rtt else math.inf

    @property
    def is_bursty(self) -> bool:
        """Whether the connection's queue drains in every round."""
        return not self.window.saturated

    @property
    def first_arrival(self) -> float:
        """Arrival time of the first byte of the current round."""
        return self.window.round_start + self.window.queue_delay + self._round_delay

    def get_backlog(self, remaining: float, rate: float) -> float:
        """Return the wire bytes queued at the bottleneck for a flow with `remaining` bytes to send at `rate`.

        A saturating connection always has a full window outstanding, of which one bandwidth-delay product is not
        queued. Backpressure keeps most of the rest in the socket.
        """
        if self.window.saturated:
            backlog = max(0.0, min(remaining, to_wire_bytes(self.streams * self.window.size) - rate * self.rtt))
        else:
            backlog = remaining + to_wire_bytes(min(self.streams * self.window.available, self.pending_bytes))
        return min(backlog, self.path.queue) if self.path.has_backpressure else backlog

    def _acknowledge(self, round_start: float) -> None:
        """Compute the queueing delay of the round's first ACK, unless a new round has started."""
        if self.window.round_start == round_start:
            self.window.ack_delay = self.scheduler.get_queue_delay(self.reverse, self, bursts=True)
