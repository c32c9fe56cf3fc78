"""Event-loop driver for the fluid model, with a single timer for the next flow completion."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple, Protocol

from testbed.engines.sim.flow.fluid import Flow, FluidModel
from testbed.engines.sim.paths import Path, PathTable
from testbed.network.model import FRAME_SIZE, MSS, Channel, Link, Network


def to_wire_bytes(payload: float) -> float:
    """Convert payload bytes to wire bytes, using the header overhead of full-sized frames."""
    return payload * FRAME_SIZE / MSS


class Sender(Protocol):
    """The scheduler's view of a TCP connection."""

    @property
    def is_bursty(self) -> bool:
        """Whether the queued data is a transient burst rather than a standing queue."""

    def get_backlog(self, remaining: float, rate: float) -> float:
        """Return the bytes queued at the bottleneck for a flow with `remaining` bytes to send at `rate` bytes/s."""


class _Transfer(NamedTuple):
    path: Path
    size: float
    on_sent: Callable[[], None]


class FlowScheduler:
    """Scheduler of all flows in a simulated network."""

    def __init__(self, network: Network) -> None:
        self.paths = PathTable(network)
        self.port_bytes = [0.0] * len(self.paths.names)
        """Wire bytes of finished flows, by port."""
        self.is_coarse = False
        """See `RunSpec.has_coarse_flows`."""
        self.senders: dict[int | None, set[Sender]] = defaultdict(set)
        """The connections with a message in progress, by their bottleneck port when it started."""
        self._fluid = FluidModel(self.paths.capacities)
        self._loop = asyncio.get_running_loop()
        self._active: dict[Flow, _Transfer] = {}
        self._port_flows: list[dict[Flow, Sender]] = [{} for _ in self.paths.names]
        """Flows grouped by bottleneck port, where they may build up a queue."""
        self._subscribers: list[Callable[[], None]] = []
        self._timer: asyncio.TimerHandle | None = None
        self._timer_deadline = math.inf
        self._update_pending = False

    @property
    def busy(self) -> bool:
        """Whether any flow is active, including flows stalled by a link failure."""
        return bool(self._active)

    def subscribe(self, callback: Callable[[], None]) -> None:
        """Register a callback for link changes."""
        self._subscribers.append(callback)

    def update_link(self, link: Link) -> list[tuple[str, Channel]]:
        """Reconfigure a link, including for active flows, and return its port names and channels."""
        ports = self.paths.update_link(link)
        for port, channel in ports:
            capacity = 0.0 if channel.loss >= 1 else self.paths.capacities[port]
            self._fluid.set_capacity(self._loop.time(), port, capacity)
        for callback in self._subscribers:
            callback()
        self._schedule_update()
        return [(self.paths.names[port], channel) for port, channel in ports]

    def get_slowdown(self, path: Path) -> float:
        """Return the ratio of the bottleneck capacity recorded in `path` to its current capacity."""
        return 1.0 if path.bottleneck is None else path.capacity / self.paths.capacities[path.bottleneck]

    def start(
        self,
        path: Path,
        payload: float,
        on_sent: Callable[[], None],
        sender: Sender | None = None,
        max_rate: float = math.inf,
    ) -> Flow:
        """Start a flow of `payload` bytes at up to `max_rate` bytes/s, and call `on_sent` once it is sent."""
        size = to_wire_bytes(payload)
        flow = self._fluid.start(self._loop.time(), path.ports, size, to_wire_bytes(max_rate))
        self._active[flow] = _Transfer(path, size, on_sent)
        if sender is not None and path.bottleneck is not None:
            self._port_flows[path.bottleneck][flow] = sender
        self._schedule_update()
        return flow

    def set_max_rate(self, flow: Flow, max_rate: float) -> None:
        """Change the limit of an active flow, in payload bytes/s."""
        self._fluid.set_max_rate(self._loop.time(), flow, to_wire_bytes(max_rate))
        self._schedule_update()

    def stop(self, flow: Flow) -> None:
        """Abort a flow and discard its remaining bytes."""
        self._remove(flow, self._fluid.stop(self._loop.time(), flow))
        self._schedule_update()

    def _remove(self, flow: Flow, remaining: float) -> _Transfer:
        transfer = self._active.pop(flow)
        path = transfer.path
        if path.bottleneck is not None:
            self._port_flows[path.bottleneck].pop(flow, None)
        for port in path.ports:
            self.port_bytes[port] += transfer.size - remaining
        return transfer

    def get_queue_delay(self, path: Path, exclude: Sender, *, bursts: bool) -> float:
        """Return the queueing delay on `path` in seconds, caused by all connections except `exclude`.

        Unless `bursts` is set, only standing queues count, because a burst shares the port with later flows.
        """
        delay = 0.0
        for port in path.ports:
            if self._port_flows[port] and (backlog := self._get_port_backlog(port, exclude, bursts)):
                delay += backlog / self.paths.capacities[port]
        return delay

    def _get_port_backlog(self, port: int, exclude: Sender, bursts: bool) -> float:
        """Return the wire bytes that other connections have queued at a port, capped at the queue size."""
        now, total, limit = self._loop.time(), 0.0, self.paths.queue_sizes[port]
        for flow, sender in self._port_flows[port].items():
            if sender is exclude or (sender.is_bursty and not bursts):
                continue
            total += sender.get_backlog(self._fluid.get_remaining(now, flow), flow.rate)
            if total >= limit:
                return limit
        return total

    def _schedule_update(self) -> None:
        """Schedule one update for all flow changes at the current time."""
        if not self._update_pending:
            self._update_pending = True
            self._loop.call_soon(self._update)

    def _update(self) -> None:
        self._update_pending = False
        for flow in self._fluid.advance(self._loop.time()):
            self._remove(flow, 0.0).on_sent()
        if not self._update_pending:
            self._set_timer(self._fluid.next_completion())

    def _on_timer(self) -> None:
        self._timer = None
        self._update()

    def _set_timer(self, when: float) -> None:
        """Arm the timer. An earlier timer is retained, since it only causes a spurious update."""
        if self._timer is not None and self._timer_deadline <= when < math.inf:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_deadline = None if when == math.inf else self._loop.call_at(when, self._on_timer), when
