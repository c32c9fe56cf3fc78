"""Simulated TCP transport.

As in the real transport, each peer has one connection for control messages and one or more across which vectors are
striped. Each connection sends messages sequentially. A message arrives one propagation delay after its last byte passes
the bottleneck. With slow start enabled, the model adds congestion windows, queueing delay and retransmissions; see
`testbed.engines.sim.tcp.cwnd`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count

import numpy as np

from testbed.api import PeerLostError, Vector
from testbed.engines.sim.flow_scheduler import FlowScheduler
from testbed.engines.sim.tcp.connection import Connection
from testbed.engines.sim.tcp.losses import LossModel
from testbed.engines.sim.tcp.sender import MessageSender
from testbed.node.striping import split_frame
from testbed.node.wire_format import Frame, FrameHeader
from testbed.spec.run import RunSpec

OnMessage = Callable[[str, FrameHeader, Vector], None]
OnPeerLost = Callable[[str, str], None]


class SimTransport:
    """The transport of one simulated node. `registry` maps node names to their transports."""

    def __init__(
        self, name: str, hosts: Mapping[str, str], scheduler: FlowScheduler, run: RunSpec, rng: np.random.Generator,
        registry: dict[str, SimTransport], deliver: OnMessage, on_peer_lost: OnPeerLost,
    ) -> None:  # fmt: skip
        self._name, self._hosts, self._scheduler, self._registry = name, hosts, scheduler, registry
        self._slow_start, self._tcp, self._rng = run.sim.slow_start, run.tcp, rng
        self._deliver, self._on_peer_lost = deliver, on_peer_lost
        self._connections: dict[tuple[str, int], Connection] = {}
        """Connections by (peer, stream). Stream 0 carries control messages, and the rest carry vectors."""
        self._lost_peers: dict[str, str] = {}
        self._dead = False
        self._loop = asyncio.get_running_loop()
        self.num_received = 0
        """Number of messages received."""
        registry[name] = self

    def connect(self, peer: str) -> None:
        """Mark all connections to `peer` as established, without a handshake."""
        for stream in range(self._tcp.streams + 1):
            self._get_connection(peer, stream).established = True

    def _get_connection(self, peer: str, stream: int) -> Connection:
        connection = self._connections.get((peer, stream))
        if connection is None:
            source, target = self._hosts[self._name], self._hosts[peer]
            losses = LossModel(self._rng, self._slow_start)
            connection = Connection(self._scheduler, source, target, self._tcp, losses)
            self._connections[peer, stream] = connection
        return connection

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a message, returning as soon as its transmission has started."""
        if peer not in self._hosts:
            raise PeerLostError(peer, f"no such node; expected one of {', '.join(self._hosts)}")
        deliver = partial(self._registry[peer].receive, self._name)
        if frame.vector is None or self._tcp.streams == 1:
            await self._transmit(peer, int(frame.vector is not None), frame.size, partial(deliver, frame))
            return
        stripes = split_frame(frame, self._tcp.streams)
        arrivals, total_size = count(1), sum(stripe.size for stripe in stripes)

        def on_arrival() -> None:
            if next(arrivals) == len(stripes):
                deliver(frame, total_size)

        await asyncio.gather(*(self._transmit(peer, i, stripe.size, on_arrival) for i, stripe in enumerate(stripes, 1)))

    async def _transmit(self, peer: str, stream: int, size: int, on_arrival: Callable[[], None]) -> None:
        """Send `size` bytes on a stream and call `on_arrival` when they are delivered."""
        is_control, connection = stream == 0, self._get_connection(peer, stream)
        connection.pending_bytes += size
        try:
            await connection.send_lock.acquire()
        finally:
            connection.pending_bytes -= size
        try:
            # The control connection is established before any data connection.
            for required in () if connection.established else (self._get_connection(peer, 0), connection):
                if peer not in self._lost_peers and not required.established:
                    handshake = connection.losses.sample_handshake_delay(connection.reverse.loss)
                    await asyncio.sleep(connection.rtt + handshake)
                    if self._registry[peer]._dead:
                        raise PeerLostError(peer, "connection refused")
                    required.established = True
            if peer in self._lost_peers:
                raise PeerLostError(peer, self._lost_peers[peer])
        except BaseException:
            connection.send_lock.release()
            raise
        on_sent = partial(self._on_sent, connection, on_arrival)
        connection.outgoing = MessageSender(connection, size, is_control, self._slow_start, on_sent)

    def _on_sent(self, connection: Connection, on_arrival: Callable[[], None], queue_delay: float) -> None:
        """Schedule the arrival of a fully transmitted message."""
        connection.outgoing = None
        connection.send_lock.release()
        due = self._loop.time() + connection.delay + queue_delay
        connection.in_flight.add(due, connection.delay, connection.window.recovered_at, on_arrival)

    @staticmethod
    def _abort(connection: Connection) -> None:
        if connection.outgoing is not None:
            connection.outgoing.cancel()
            connection.outgoing = None
            connection.send_lock.release()

    def receive(self, sender: str, frame: Frame, size: int | None = None) -> None:
        """Deliver a message with a private copy of its vector. `size` is the total size of a striped message."""
        if not self._dead:
            self.num_received += 1
            header, vector = frame.consume()
            self._deliver(sender, header if size is None else header._replace(size=size), vector)

    def abort(self) -> None:
        """Reset all connections. Each peer is notified after one propagation delay."""
        self._dead = True
        for connection in self._connections.values():
            self._abort(connection)
        for name, other in self._registry.items():
            if name != self._name and (other.has_connection(self._name) or self.has_connection(name)):
                self._loop.call_later(self._get_connection(name, 0).delay, other.on_reset, self._name)

    def has_connection(self, peer: str) -> bool:
        """Return whether a connection to `peer` has been initiated."""
        return (peer, 0) in self._connections or (peer, 1) in self._connections

    def on_reset(self, peer: str) -> None:
        """Handle a connection reset by `peer`."""
        reason = self._lost_peers[peer] = "process exited"
        for stream in range(self._tcp.streams + 1):
            if connection := self._connections.get((peer, stream)):
                self._abort(connection)
        if not self._dead:
            self._on_peer_lost(peer, reason)
