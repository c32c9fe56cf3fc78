"""The transfers of a run on the loop's clock: one timer for whichever ends next."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import NamedTuple, Protocol

from testbed.engines.sim.fluid import Flow, Fluid
from testbed.engines.sim.paths import Path, Paths
from testbed.engines.sim.tcp.cwnd import FRAME, SEGMENT
from testbed.network.model import Channel, Link, Network


def on_the_wire(payload: float) -> float:
    """Return the bytes on the wire for `payload` bytes: each carries its share of a full frame's headers."""
    return payload * FRAME / SEGMENT


class Sender(Protocol):
    """The connection that a transfer belongs to."""

    @property
    def bursts(self) -> bool:
        """Whether what it has in the queue is soon gone."""
        ...

    def in_queue(self, left: float, rate: float) -> float:
        """Bytes queued at the slowest port, while `left` bytes of a transfer leave at `rate` bytes/s."""
        ...


class _Transfer(NamedTuple):
    path: Path
    size: float
    has_left: Callable[[], None]


class Wires:
    """Transfers over the ports of a network."""

    def __init__(self, network: Network) -> None:
        self.paths = Paths(network)
        self.carried = [0.0] * len(self.paths.names)
        """bytes on the wire of all transfers that have ended, by port."""
        self.ended = 0
        """flows that have ended."""
        self._fluid = Fluid(self.paths.capacities)
        self._loop = asyncio.get_running_loop()
        self._under_way: dict[Flow, _Transfer] = {}
        self._queued: list[dict[Flow, Sender]] = [{} for _ in self.paths.names]
        """by port: flows that have it as their slowest, and may queue there."""
        self._subscribers: list[Callable[[], None]] = []
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due = math.inf
        self._update_due = False

    @property
    def busy(self) -> bool:
        """Whether any transfer is under way, even if a cut link has stopped it."""
        return bool(self._under_way)

    def subscribe(self, callback: Callable[[], None]) -> None:
        """Have `callback` called whenever a link has changed."""
        self._subscribers.append(callback)

    def change(self, link: Link) -> list[tuple[str, Channel]]:
        """Change a link, also for transfers under way, and return its ports' names and channels."""
        ports = self.paths.change(link)
        for port, channel in ports:
            capacity = 0.0 if channel.loss >= 1 else self.paths.capacities[port]
            self._fluid.set_capacity(self._loop.time(), port, capacity)
        for callback in self._subscribers:
            callback()
        self._schedule_update()
        return [(self.paths.names[port], channel) for port, channel in ports]

    def slowdown(self, path: Path) -> float:
        """How many times as long the path's slowest port takes now as when the path was looked up."""
        return 1.0 if path.narrow is None else path.capacity / self.paths.capacities[path.narrow]

    def start(self, path: Path, payload: float, has_left: Callable[[], None], sender: Sender | None = None) -> Flow:
        """Send `payload` bytes; `has_left` is called when they are through all ports."""
        size = on_the_wire(payload)
        flow = self._fluid.start(self._loop.time(), path.ports, size)
        self._under_way[flow] = _Transfer(path, size, has_left)
        if sender is not None and path.narrow is not None:
            self._queued[path.narrow][flow] = sender
        self._schedule_update()
        return flow

    def stop(self, flow: Flow) -> None:
        """Stop a transfer; its remaining bytes are never sent."""
        self._remove(flow, self._fluid.stop(self._loop.time(), flow))
        self._schedule_update()

    def _remove(self, flow: Flow, left: float) -> _Transfer:
        transfer = self._under_way.pop(flow)
        path = transfer.path
        if path.narrow is not None:
            self._queued[path.narrow].pop(flow, None)
        for port in path.ports:
            self.carried[port] += transfer.size - left
        return transfer

    def queueing_delay(self, path: Path, own: Sender, *, bursts: bool) -> float:
        """Seconds that a packet on this path waits behind other connections' bytes in the queues.

        Without `bursts` only standing queues count: a burst shares the port with whoever comes after it.
        """
        delay = 0.0
        for port in path.ports:
            if self._queued[port] and (queued := self._queued_at(port, own, bursts)):
                delay += queued / self.paths.capacities[port]
        return delay

    def queued_payload(self, path: Path, own: Sender) -> float:
        """Bytes of payload that other connections have in the queue of the path's slowest port, bursts included."""
        return 0.0 if path.narrow is None else self._queued_at(path.narrow, own, True) * SEGMENT / FRAME

    def _queued_at(self, port: int, own: Sender, bursts: bool) -> float:
        """Bytes on the wire that other connections have in a port's queue, at most as many as it holds."""
        now, total, most = self._loop.time(), 0.0, self.paths.queues[port]
        for flow, sender in self._queued[port].items():
            if sender is own or (sender.bursts and not bursts):
                continue
            total += sender.in_queue(self._fluid.left(now, flow), flow.rate)
            if total >= most:
                return most
        return total

    def _schedule_update(self) -> None:
        """Update after flows have changed, once for all changes of this moment."""
        if not self._update_due:
            self._update_due = True
            self._loop.call_soon(self._update)

    def _update(self) -> None:
        self._update_due = False
        for flow in self._fluid.advance(self._loop.time()):
            self.ended += 1
            self._remove(flow, 0.0).has_left()
        if not self._update_due:
            self._set_timer(self._fluid.next_completion())

    def _wake(self) -> None:
        self._timer = None
        self._update()

    def _set_timer(self, due: float) -> None:
        """Set the timer, unless one is due earlier: that only costs another update."""
        if self._timer is not None and self._timer_due <= due < math.inf:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_due = None if due == math.inf else self._loop.call_at(due, self._wake), due
