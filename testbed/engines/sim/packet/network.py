"""The packet model: every GSO packet and ACK passes through the same queues as on the virtual engine.

Packets are handled by a compiled core, which runs between the events of the event loop.
"""

import asyncio
import math
from collections import Counter, deque
from collections.abc import Callable
from random import Random

import numpy as np

from testbed.engines.sim.loop import RESOLUTION
from testbed.engines.sim.monitor import PortMonitor
from testbed.engines.sim.packet import runtime
from testbed.engines.sim.packet.connection import InstantConnection, PacketConnection
from testbed.engines.sim.paths import PathTable
from testbed.engines.sim.protocols import Connection, PortCounters
from testbed.network.host_settings import HostSettings, list_host_settings
from testbed.network.last_frame import SlowPaths
from testbed.network.model import Channel, Link
from testbed.network.routes import get_connection_limit
from testbed.network.sysctl import compute_buffer_size, compute_send_limit
from testbed.spec.run import RunSpec

MAX_SITES_FOR_SHARED_BUFFER = 64
"""Largest network in which socket buffers are sized for the longest path, as in emulation. Finding that path takes
quadratic time, so each connection of a larger network is sized for its own path."""
DELIVERY_BATCH = 8
"""Simultaneous deliveries after which their receivers run, while the vectors are still in the CPU's cache."""


class PacketNetwork:
    """Implementation of `testbed.engines.sim.protocols.NetworkModel`."""

    def __init__(self, run: RunSpec, rng: np.random.Generator) -> None:
        self.paths, self.core, self.loop = PathTable(run.network), runtime.Core(), asyncio.get_running_loop()
        self.num_pending = 0
        self._monitor = PortMonitor(self.paths)
        self._slow_paths = SlowPaths(run.network, run.changes)
        self._has_slow_paths = self._slow_paths.exist
        self._connections: list[PacketConnection] = []
        self._ecmp_routes: dict[PacketConnection, tuple[tuple[int, ...], tuple[int, ...]]] = {}
        self._num_opened: Counter[str] = Counter()
        self._uses_ecmp = run.network.ecmp
        self._seed = run.seed
        self._ranked_names = run.network.name_by_rank()
        self._tcp = tcp = run.tcp
        self._limited_network = run.network if run.network.has_connection_limits else None
        is_small = len(run.network.sites) <= MAX_SITES_FOR_SHARED_BUFFER
        initial, *updates = list_host_settings(
            run.network, tcp, run.changes, sizes_buffers=is_small, payload=run.scaled_payload
        )
        self._host_updates = deque(updates)
        self._max_bdp = initial.max_bdp
        channels = self.paths.channels
        self._mss = run.network.framing.mss
        self.gso_size = initial.gso_max_segs * self._mss
        options = self._mss, initial.gso_max_segs, tcp.congestion == "cubic", tcp.slow_start_after_idle
        seed = int(rng.integers(2**32))
        self.core.submit(0.0, (runtime.SETUP, len(channels), seed, *options))
        for port in range(len(channels)):
            self._configure_port(port)

    def _configure_port(self, port: int) -> None:
        paths, channel = self.paths, self.paths.channels[port]
        settings = paths.capacities[port], channel.delay, paths.queue_sizes[port], channel.loss, port in paths.own_ports
        self.core.submit(self.loop.time(), (runtime.CONFIGURE_PORT, port, *settings, not channel.is_slow))

    @property
    def busy(self) -> bool:
        return self.num_pending > 0

    def open(self, source: str, target: str, is_control: bool) -> Connection:
        if not self.paths.get_route(source, target) and not self.paths.get_route(target, source):
            return InstantConnection(self.loop)
        last_frame = self._slow_paths.find(source, target) if self._has_slow_paths else None
        connection = PacketConnection(self, source, target, last_frame)
        if self._uses_ecmp:
            rng = self._make_flow_rng(source, target, is_control)
            self._ecmp_routes[connection] = self.paths.draw_routes(source, target, rng)
        return connection

    def _make_flow_rng(self, source: str, target: str, is_control: bool) -> Random:
        """Return the generator of a new connection. It depends on neither host names nor other pairs' connections."""
        flow = f"{self._ranked_names[source]} {self._ranked_names[target]} {is_control}"
        self._num_opened[flow] += 1
        return Random(f"{self._seed} {flow} {self._num_opened[flow]}")

    def _get_routes(self, connection: PacketConnection) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Return the ports that a connection's data passes, and those of its ACKs."""
        if self._uses_ecmp:
            return self._ecmp_routes[connection]
        source, target = connection.endpoints
        return self.paths.get_route(source, target), self.paths.get_ack_route(source, target)

    def open_background(self, source: str, target: str) -> Callable[[int], None]:
        connection = self.open(source, target, False)
        connection.established = True
        return connection.write if isinstance(connection, PacketConnection) else lambda size: None

    def connect(self, connection: PacketConnection) -> tuple[int, int]:
        source, target = connection.endpoints
        forward, reverse = self._get_routes(connection)
        buffer, send_buffer = self._size_buffers(connection)
        is_autotuned = bool(self._tcp.send_buffer)
        max_rate = self._get_max_rate(source, target)
        command = runtime.CONNECT, connection.established, buffer, send_buffer, is_autotuned, max_rate
        self.core.submit(self.loop.time(), (*command, len(forward), *forward, len(reverse), *reverse))
        self._connections.append(connection)
        return len(self._connections) - 1, 0 if is_autotuned else send_buffer // 2

    def _size_buffers(self, connection: PacketConnection) -> tuple[int, int]:
        """Return the maximum receive and send buffers of a connection, in bytes."""
        bdp = self._max_bdp or self.paths.compute_bdp(*self._get_routes(connection))
        buffer = compute_buffer_size(self._tcp, bdp)
        return buffer, compute_send_limit(self._tcp, self.gso_size) or buffer

    def _update_hosts(self, settings: HostSettings) -> None:
        now = self.loop.time()
        self._max_bdp = settings.max_bdp
        self.gso_size = settings.gso_max_segs * self._mss
        self.core.submit(now, (runtime.SET_GSO, settings.gso_max_segs))
        for index, connection in enumerate(self._connections):
            self.core.submit(now, (runtime.SET_BUFFERS, index, *self._size_buffers(connection)))

    def _get_max_rate(self, source: str, target: str) -> float:
        """Return the limit of one connection in wire bytes/s."""
        if (network := self._limited_network) and (goodput := get_connection_limit(network, source, target)):
            return goodput * network.framing.overhead / 8
        return math.inf

    def update_link(self, link: Link) -> list[tuple[str, Channel]]:
        self._monitor.accrue_budget(self.loop.time())
        ports = self.paths.update_link(link)
        while self._host_updates and self._host_updates[0].time <= self.loop.time() + RESOLUTION:
            self._update_hosts(self._host_updates.popleft())
        for port, _ in ports:
            self._configure_port(port)
        return [(self.paths.names[port], channel) for port, channel in ports]

    def advance(self, limit: float) -> float | None:
        # Without pending messages, nothing can concern a node. The core catches up before its next command.
        if not self.num_pending or not (notifications := self.core.advance(limit)):
            return None
        self.loop.call_soon(self._notify, notifications)
        return self.core.now

    def _notify(self, notifications: list[float], start: int = 0) -> None:
        for notification in map(int, notifications[start : start + DELIVERY_BATCH]):
            self._connections[notification >> 2].on_notification(notification & 3)
        if start + DELIVERY_BATCH < len(notifications):
            self.loop.call_soon(self._notify, notifications, start + DELIVERY_BATCH)

    def read_counters(self, now: float) -> PortCounters:
        self.core.catch_up(now)
        counters = self.core.map_array("get_counters", 3 * len(self.paths.names)).tolist()
        return PortCounters(counters[0::3], counters[1::3], counters[2::3])

    def sample_busiest_ports(self, now: float) -> dict[str, float]:
        return self._monitor.sample_busiest_ports(now, self.read_counters(now).bytes)
