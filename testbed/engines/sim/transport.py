"""Simulated TCP transport.

As in the real transport, each peer has one connection for control messages and one or more across which vectors are
striped. Each connection sends messages sequentially. The network model determines when they arrive.
"""

import asyncio
import math
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count

from testbed.api import PeerLostError, Vector
from testbed.engines.sim.protocols import Connection, NetworkModel
from testbed.node.wire.striping import split_frame
from testbed.node.wire.wire_format import Frame, FrameHeader
from testbed.spec.run import RunSpec

OnMessage = Callable[[str, FrameHeader, Vector], None]
OnPeerLost = Callable[[str, str], None]
PAUSED_BUFFER = 131072
"""Size in bytes of the largest message that a paused node receives: Linux's initial receive buffer."""


class SimTransport:
    """The transport of one incarnation of a simulated node. `registry` maps node names to their latest transports."""

    def __init__(
        self, hosts: Mapping[str, str], network: NetworkModel, run: RunSpec, registry: dict[str, SimTransport],
        name: str, deliver: OnMessage, on_peer_lost: OnPeerLost, on_peer_restarted: Callable[[str], None],
    ) -> None:  # fmt: skip
        self._name, self._hosts, self._network, self._registry = name, hosts, network, registry
        self._tcp = run.tcp
        self._deliver, self._on_peer_lost, self._on_peer_restarted = deliver, on_peer_lost, on_peer_restarted
        self._connections: dict[tuple[str, int], Connection] = {}
        """Connections by (peer, stream). Stream 0 carries control messages, and the rest carry vectors."""
        self._peers: dict[str, SimTransport] = {}
        """The incarnation of each peer to which the connections lead."""
        self._senders: dict[str, SimTransport] = {}
        """The incarnation of each peer from which the last message came."""
        self._lost_peers: dict[SimTransport, str] = {}
        self._bundles_streams = run.bundles_streams
        self._dead = False
        self._silent: asyncio.Event | None = None
        """While the host is silent, an event that is set when it recovers."""
        self._paused: asyncio.Event | None = None
        self._loop = asyncio.get_running_loop()
        self._start_time = self._loop.time()
        self.num_received: int = registry[name].num_received if name in registry else 0
        """Number of messages received."""
        registry[name] = self

    def connect(self, peer: str) -> None:
        """Mark all connections to `peer` as established, without a handshake."""
        self._peers[peer] = self._registry[peer]
        for stream in range(self._tcp.streams + 1):
            self._get_connection(peer, stream).established = True

    def _get_connection(self, peer: str, stream: int) -> Connection:
        connection = self._connections.get((peer, stream))
        if connection is None:
            connection = self._network.open(self._hosts[self._name], self._hosts[peer], stream == 0)
            self._connections[peer, stream] = connection
        return connection

    def try_send(self, peer: str, frame: Frame) -> bool:
        """Send a message if that involves no waiting, and return whether it was sent. Failures are ignored."""
        stream = 0 if frame.vector is None else 1
        connection = self._connections.get((peer, stream))
        if connection is None or (stream and self._tcp.streams > 1):
            return False
        return connection.try_send(frame.size, partial(self._registry[peer].receive, self, frame))

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a message, returning when the connection has accepted it."""
        if peer not in self._hosts:
            raise PeerLostError(peer, f"no such node; expected one of {', '.join(self._hosts)}")
        if self._dead:  # a task that was cancelled is cleaning up
            return
        target = self._peers.get(peer) or self._peers.setdefault(peer, self._registry[peer])
        deliver = partial(target.receive, self)
        if frame.vector is None or self._tcp.streams == 1:
            await self._transmit(target, int(frame.vector is not None), frame.size, partial(deliver, frame))
            return
        stripes = split_frame(frame, self._tcp.streams)
        arrivals, total_size = count(1), sum(stripe.size for stripe in stripes)
        if self._bundles_streams:
            await self._transmit(target, 1, total_size, partial(deliver, frame, total_size))
            return

        def on_arrival() -> None:
            if next(arrivals) == len(stripes):
                deliver(frame, total_size)

        sends = (self._transmit(target, i, stripe.size, on_arrival) for i, stripe in enumerate(stripes, 1))
        await asyncio.gather(*sends)

    async def _transmit(self, target: SimTransport, stream: int, size: int, on_arrival: Callable[[], None]) -> None:
        """Send `size` bytes on a stream and call `on_arrival` when they are delivered."""
        peer = target._name
        is_control, connection = stream == 0, self._get_connection(peer, stream)
        await connection.acquire(size)
        try:
            # The control connection is established before any data connection.
            for required in () if connection.established else (self._get_connection(peer, 0), connection):
                if target not in self._lost_peers and not required.established:
                    await self._shake_hands(target, required)
                    required.established = True
            while target._paused is not None and size > PAUSED_BUFFER:
                await target._paused.wait()
            if target in self._lost_peers:
                raise PeerLostError(peer, self._lost_peers[target])
        except BaseException:
            connection.release()
            raise
        if target._silent is not None and is_control:
            connection.release()
            return
        if target._silent is not None:
            connection.stall()
        await connection.send(size, on_arrival)

    async def _shake_hands(self, target: SimTransport, connection: Connection) -> None:
        """Wait for a TCP handshake.

        Raises:
            PeerLostError: If the target's process no longer exists.
        """
        await connection.shake_hands()
        if target._silent is not None:
            await target._silent.wait()
            await asyncio.sleep(2 * connection.delay)
        if target._dead:
            raise PeerLostError(target._name, self._lost_peers.setdefault(target, "connection refused"))

    def receive(self, sender: SimTransport, frame: Frame, size: int | None = None) -> None:
        """Deliver a message with a private copy of its vector. `size` is the total size of a striped message."""
        if not self._dead and (self._senders.get(sender._name) is sender or self._accept(sender)):
            self.num_received += 1
            header, vector = frame.consume()
            self._deliver(sender._name, header if size is None else header._replace(size=size), vector)

    def _accept(self, sender: SimTransport) -> bool:
        """Handle the first message from an incarnation of a peer. Return False if it has been replaced already."""
        peer = sender._name
        if (known := self._peers.get(peer, sender)) is not sender:
            if known._start_time > sender._start_time:
                return False
            self.on_reset(known)
            for stream in range(self._tcp.streams + 1):
                self._connections.pop((peer, stream), None)
        self._peers[peer] = self._senders[peer] = sender
        if known is not sender or sender._start_time > self._start_time:
            self._on_peer_restarted(peer)
        return True

    # Outages

    def abort(self) -> None:
        """Reset all connections. Each peer is notified after one propagation delay."""
        if self._dead and self._silent is None:
            return
        self._stop_sending()
        if self._silent is not None:
            self._silent.set()
            self._silent = None
        for name, other in self._registry.items():
            if other._peers.get(self._name) is self or self._peers.get(name) is other:
                other._peers.setdefault(self._name, self)
                self._loop.call_later(self._get_connection(name, 0).delay, self._reset, other)

    def _reset(self, peer: SimTransport) -> None:
        """Reset a peer's connections. The reset follows any last frame that is still being transmitted."""
        connections = (self._connections.get((peer._name, stream)) for stream in range(self._tcp.streams + 1))
        due = max((connection.last_frame_end for connection in connections if connection), default=-math.inf)
        if due < self._loop.time():
            peer.on_reset(self)
        else:
            self._loop.call_at(due, peer.on_reset, self)

    def silence(self) -> None:
        """Stop sending and acknowledging data, without notifying any peer."""
        self._stop_sending()
        self._silent = asyncio.Event()
        for other in self._registry.values():
            for stream in range(1, self._tcp.streams + 1) if other._peers.get(self._name) is self else ():
                if connection := other._connections.get((self._name, stream)):
                    connection.stall()

    def pause(self) -> None:
        """Stop reading, so that large messages to this node wait."""
        self._paused = asyncio.Event()

    def resume(self) -> None:
        if self._paused is not None:
            self._paused.set()
            self._paused = None

    def _stop_sending(self) -> None:
        self._dead = True
        for connection in self._connections.values():
            connection.abort()

    def on_reset(self, peer: SimTransport) -> None:
        """Handle a connection reset by `peer`."""
        if self._peers.get(peer._name) is not peer:
            return
        reason = self._lost_peers[peer] = "process exited"
        for stream in range(self._tcp.streams + 1):
            if connection := self._connections.get((peer._name, stream)):
                connection.abort()
        if not self._dead:
            self._on_peer_lost(peer._name, reason)
