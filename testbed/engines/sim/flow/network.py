"""The flow model: max-min fair bandwidth sharing, with a congestion window that advances once per round trip.

A message arrives one propagation delay after its last byte passes the bottleneck. With slow start enabled, the model
adds queueing delay and retransmissions; see `tcp/cwnd.py`. Its cost hardly depends on message sizes.
"""

import asyncio
import math
from collections.abc import Callable
from functools import partial

import numpy as np

from testbed.engines.sim.flow.scheduler import FlowScheduler
from testbed.engines.sim.flow.tcp.connection import Connection
from testbed.engines.sim.flow.tcp.losses import LossModel
from testbed.engines.sim.flow.tcp.sender import MessageSender
from testbed.engines.sim.monitor import MonitoredFlowScheduler
from testbed.engines.sim.protocols import OnArrival, PortCounters
from testbed.network.model import FRAME_SIZE, HEADER_SIZE, MAX_SLOW_RATE, MSS, Tcp
from testbed.spec.run import RunSpec


class FlowNetwork(MonitoredFlowScheduler):
    """Implementation of `testbed.engines.sim.protocols.NetworkModel`. All its events are on the event loop."""

    def __init__(self, run: RunSpec, rng: np.random.Generator) -> None:
        super().__init__(run.network)
        self._tcp, self._slow_start, self._rng = run.tcp, run.sim.slow_start, rng
        self._streams = run.tcp.streams if run.bundles_streams else 1
        self.is_coarse = run.has_coarse_flows
        self._has_ideal_lans = self.is_coarse and not any(site.lan.loss for site in run.network.sites)
        self._get_site = run.network.get_site

    def open(self, source: str, target: str, is_control: bool) -> FlowConnection:
        streams = 1 if is_control else self._streams
        slow_start = self._slow_start
        if self._has_ideal_lans and self._get_site(source) is self._get_site(target):
            slow_start = False
        return FlowConnection(self, source, target, self._tcp, self._rng, is_control, slow_start, streams)

    def open_background(self, source: str, target: str) -> Callable[[int], None]:
        return _BackgroundFlow(self, source, target).write

    def advance(self, limit: float) -> None:
        return None

    def read_counters(self, now: float) -> PortCounters:
        sent = self.get_sent_bytes(now)
        return PortCounters(sent, [math.ceil(size / FRAME_SIZE) for size in sent], [0] * len(sent))


class FlowConnection(Connection):
    """Implementation of `testbed.engines.sim.protocols.Connection`. It is reserved until a message is transmitted."""

    __slots__ = ("_is_blocked", "_is_control", "_is_stalled", "_released", "_slow_start")
    last_frame_end = -math.inf

    def __init__(
        self, scheduler: FlowScheduler, source: str, target: str, tcp: Tcp, rng: np.random.Generator, is_control: bool,
        slow_start: bool, streams: int = 1,
    ) -> None:  # fmt: skip
        super().__init__(scheduler, source, target, tcp, LossModel(rng, slow_start), streams)
        self._is_control, self._slow_start = is_control, slow_start
        self._is_stalled = self._is_blocked = False
        self._released: asyncio.Event | None = None

    async def shake_hands(self) -> None:
        await asyncio.sleep(self.rtt + self.losses.sample_handshake_delay(self.reverse.loss))

    def try_send(self, size: int, on_arrival: OnArrival) -> bool:
        return False  # only a coroutine can take the lock

    async def acquire(self, size: int) -> None:
        self.pending_bytes += size
        try:
            await self.send_lock.acquire()
        finally:
            self.pending_bytes -= size

    def release(self) -> None:
        self.outgoing, self._is_blocked = None, False
        if self._released is not None:
            self._released.set()
            self._released = None
        self.send_lock.release()

    async def send(self, size: int, on_arrival: OnArrival) -> None:
        if self._is_stalled:
            self._is_blocked = True
        else:
            on_sent = partial(self._on_sent, size, on_arrival)
            self.outgoing = MessageSender(self, size, self._is_control, self._slow_start, on_sent)
        if size > 2 * self.streams * self.window.max_size:  # the socket buffers cannot hold it, so the call blocks
            self._released = asyncio.Event()
            await self._released.wait()

    def _on_sent(self, size: int, on_arrival: OnArrival, queue_delay: float) -> None:
        """Schedule the arrival of a fully transmitted message."""
        self.release()
        due = self._loop.time() + self.delay + queue_delay
        if 8 * self.path.capacity <= MAX_SLOW_RATE:  # the flow has paid for only part of its last segment's header
            due += HEADER_SIZE * (-size % MSS) / MSS / self.path.capacity
        self.in_flight.add(due, self.delay, self.window.recovered_at, on_arrival)

    def stall(self) -> None:
        self._is_stalled = True
        if self.outgoing is not None:
            self.outgoing.cancel()
            self.outgoing, self._is_blocked = None, True

    def abort(self) -> None:
        self.stall()
        if self._is_blocked:
            self.release()


class _BackgroundFlow:
    """At most one active flow. Data that is written meanwhile is coalesced into the next one."""

    def __init__(self, scheduler: FlowScheduler, source: str, target: str) -> None:
        self._scheduler, self._endpoints = scheduler, (source, target)
        self._backlog = 0
        self._sending = False

    def write(self, size: int) -> None:
        self._backlog += size
        if not self._sending:
            self._send()

    def _send(self) -> None:
        size, self._backlog = self._backlog, 0
        self._sending = size > 0
        if size:
            self._scheduler.start(self._scheduler.paths.get_path(*self._endpoints), size, self._send)
