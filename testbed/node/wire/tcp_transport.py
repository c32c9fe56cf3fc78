"""Frame transport over TCP, using asyncio.

Each communicating pair of nodes has, per direction, a bulk connection for vectors and a control connection for small
messages, which avoids head-of-line blocking behind a model. With `streams` > 1, vectors are striped across several bulk
connections. Connections are unidirectional, and frame contents are opaque to the transport.
"""

import asyncio
import errno
import socket
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import cast

from testbed.api import PeerLostError, Vector
from testbed.network.model import Tcp
from testbed.node.wire.incarnations import Incarnation
from testbed.node.wire.receiver import FrameReceiver, ReceivingSocket
from testbed.node.wire.sender import FrameSender
from testbed.node.wire.slow_peers import SlowPeers
from testbed.node.wire.striping import ReorderBuffer, StripeAssembler, StripedSender
from testbed.node.wire.tcp_info import TcpStats
from testbed.node.wire.wire_format import HELLO, SHORT, Frame, FrameHeader, pack
from testbed.node.wire.wire_names import WireNames

BASE_PORT = 7000
"""Port of the first node. Nodes use consecutive ports."""
USER_TIMEOUT_MS = 2**31 - 1
"""Largest TCP_USER_TIMEOUT (25 days), so that connections survive outages. The default is 15 min (tcp_retries2)."""
MAX_SYN_RETRIES = 127
"""Largest TCP_SYNCNT. Retries back off to an interval of two minutes."""

Addresses = dict[str, tuple[str, int]]
DeliverCallback = Callable[[str, FrameHeader, Vector], None]
PeerLostCallback = Callable[[str, str], None]


class SocketOptionError(Exception):
    """Raised when the kernel rejects a socket option."""


def configure_socket(sock: socket.socket, tcp: Tcp) -> None:
    """Set the congestion control algorithm, and disable Nagle's algorithm and connection timeouts.

    Raises:
        SocketOptionError: If the congestion control algorithm cannot be set.
    """
    requested = tcp.congestion.encode()
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, USER_TIMEOUT_MS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_SYNCNT, MAX_SYN_RETRIES)  # also applies to SYN-ACKs of a listener
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, requested)
    except PermissionError as error:
        raise SocketOptionError(f"congestion control {tcp.congestion!r} is not allowed for ordinary users") from error
    except OSError as error:
        raise SocketOptionError(f"the kernel does not support congestion control {tcp.congestion!r}") from error
    actual = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0")
    if actual != requested:
        raise SocketOptionError(f"expected congestion control {tcp.congestion!r}, got {actual.decode()!r}")


class TcpTransport:
    """A node's TCP connections to its peers.

    A peer is lost when its control connection closes. If a bulk connection closes, only the message in flight is lost,
    and the next vector opens a new connection. Given an `incarnation`, a lost peer can restart and connect again.
    """

    def __init__(
        self, name: str, addresses: Addresses, tcp: Tcp, deliver: DeliverCallback, on_lost: PeerLostCallback,
        incarnation: Incarnation | None = None, names: WireNames | None = None, slow_peers: SlowPeers | None = None,
    ) -> None:  # fmt: skip
        self._slow_peers = slow_peers
        self._incarnation = incarnation
        self._names = names or WireNames({})
        self._resets: Counter[str] = Counter()
        """Number of times that all connections to a peer were discarded because it restarted."""
        self._aborted = False
        self._name, self._addresses, self._tcp = name, addresses, tcp
        self._deliver, self._on_lost = deliver, on_lost
        self._outgoing: dict[tuple[str, bool], asyncio.Future[FrameSender | StripedSender]] = {}
        self._num_opened: dict[str, int] = {}
        """Number of bulk connections opened to each peer."""
        self._incoming: dict[FrameReceiver, None] = {}
        self._all_outgoing: list[FrameSender] = []
        self._all_incoming: list[FrameReceiver] = []
        """All connections, including closed ones, retained for their statistics."""
        self._bulk_receivers: dict[tuple[str, int], FrameReceiver] = {}
        self._pending_short: dict[tuple[str, int], list[int]] = {}
        """SHORT announcements received before the HELLO of their bulk connection."""
        self._buffers: dict[str, ReorderBuffer | StripeAssembler] = {}
        self._locks: dict[tuple[str, bool], asyncio.Lock] = {}
        """Send locks by (peer, bulk). They are also held during reconnection."""
        self._lost_peers: dict[str, str] = {}
        self._server: asyncio.Server | None = None

    async def listen(self) -> None:
        """Start accepting connections."""
        sock = ReceivingSocket()
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        configure_socket(sock, self._tcp)  # accepted connections inherit it
        sock.bind(self._addresses[self._name])
        self._server = await asyncio.get_running_loop().create_server(self._make_protocol, sock=sock, backlog=1024)

    async def connect(self, peer: str) -> None:
        """Open both connections to a peer ahead of their first use."""
        await self._get_connection(peer, True)
        await self._get_connection(peer, False)

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a frame to a peer.

        Raises:
            PeerLostError: If the peer is unknown or unreachable.
        """
        if peer not in self._addresses:
            raise PeerLostError(peer, f"no such node; expected one of {', '.join(self._addresses)}")
        resets = self._resets[peer]
        # Preserve call order while the connection is being established.
        async with self._locks.setdefault((peer, frame.vector is not None), asyncio.Lock()):
            if self._aborted:  # a task that was cancelled is cleaning up
                return
            control = cast(FrameSender, await self._get_connection(peer, False, resets))
            if frame.vector is None:
                await control.send(frame)
            else:
                bulk = await self._get_connection(peer, True, resets)
                await bulk.send(frame, control)

    def get_stats(self) -> dict[str, TcpStats]:
        """Return cumulative transmit counters per peer over all connections, including ACKs."""
        totals: dict[str, TcpStats] = {}
        endpoints = [(sender.peer, sender.get_stats()) for sender in self._all_outgoing]
        endpoints += [(receiver.sender, receiver.get_stats()) for receiver in self._all_incoming if receiver.sender]
        for peer, stats in endpoints:
            totals[peer] = totals.get(peer, TcpStats()) + stats
        return totals

    def abort(self) -> None:
        """Reset every connection, as if this process had been killed."""
        self._aborted = True
        if self._slow_peers is not None:
            self._slow_peers.discard()
        if self._server is not None:
            self._server.close()
        self._disconnect(lambda peer: True, list(self._incoming))

    def _disconnect(self, is_affected: Callable[[str], bool], receivers: list[FrameReceiver]) -> None:
        """Reset some incoming connections and the outgoing connections to some peers, without reporting a loss."""
        for key in [key for key in self._outgoing if is_affected(key[0])]:
            self._outgoing.pop(key).cancel()
        for sender in self._all_outgoing:
            if is_affected(sender.peer):
                sender.close(reset=True)
        for receiver in receivers:
            del self._incoming[receiver]
            receiver.reset()

    def _discard_peer(self, peer: str, keep: FrameReceiver) -> None:
        """Discard the connections to the previous incarnation of a peer."""
        self._mark_lost(peer, "restarted")
        self._disconnect(peer.__eq__, [item for item in self._incoming if item.peer == peer and item is not keep])
        for by_connection in self._bulk_receivers, self._pending_short:
            for key in [key for key in by_connection if key[0] == peer]:
                del by_connection[key]
        for by_peer in self._buffers, self._num_opened, self._lost_peers:
            by_peer.pop(peer, None)
        self._resets[peer] += 1

    def _make_protocol(self) -> asyncio.BaseProtocol:
        """Return the protocol of a new connection. A subclass may authenticate the peer before it calls `_accept`."""
        return self._accept()

    def _accept(self) -> FrameReceiver:
        receiver = FrameReceiver(self._on_frame, self._on_close, self._on_hello)
        self._incoming[receiver] = None
        self._all_incoming.append(receiver)
        return receiver

    def _on_hello(self, receiver: FrameReceiver) -> None:
        receiver.peer = receiver.sender = self._names.decode(receiver.peer)
        if self._incarnation is not None:
            discard = partial(self._discard_peer, receiver.peer, receiver)
            is_lost = receiver.peer in self._lost_peers
            if self._aborted or not self._incarnation.accept(receiver.peer, receiver.hello, is_lost, discard):
                self._disconnect(lambda peer: False, [receiver])
                return
        if receiver.conn_id:
            key = receiver.peer, receiver.conn_id
            self._bulk_receivers[key] = receiver
            for seq in self._pending_short.pop(key, []):
                receiver.expect_short(seq)

    def _on_close(self, receiver: FrameReceiver, reason: str, is_corrupt: bool) -> None:
        if receiver not in self._incoming:  # closed by this node
            return
        del self._incoming[receiver]
        if self._slow_peers is not None:
            self._slow_peers.flush(receiver.peer)
        if self._bulk_receivers.pop((receiver.peer, receiver.conn_id), None) is not None:
            self._get_buffer(receiver.peer).mark_closed(receiver.conn_id)
        if is_corrupt or not receiver.conn_id:
            self._mark_lost(receiver.peer or "an unknown node", reason)

    def _mark_lost(self, peer: str, reason: str) -> None:
        if self._slow_peers is not None:
            self._slow_peers.flush(peer)
        if peer not in self._lost_peers:
            self._lost_peers[peer] = reason
            self._on_lost(peer, reason)

    def _get_buffer(self, peer: str) -> ReorderBuffer | StripeAssembler:
        if peer not in self._buffers:
            buffer = ReorderBuffer(lambda header, vector: self._dispatch(peer, header, vector))
            self._buffers[peer] = buffer if self._tcp.streams == 1 else StripeAssembler(buffer, self._tcp.streams)
        return self._buffers[peer]

    def _dispatch(self, sender: str, header: FrameHeader, vector: Vector) -> None:
        """Deliver a message. Handler exceptions are passed to the event loop and leave the connection open."""
        try:
            self._deliver(sender, header, vector)
        except Exception as error:
            loop = asyncio.get_running_loop()
            loop.call_exception_handler({"message": f"{header.tag!r} from {sender} failed", "exception": error})

    def _on_frame(self, receiver: FrameReceiver, header: FrameHeader, vector: Vector) -> None:
        if header.tag == SHORT and not receiver.conn_id:
            self._on_short(receiver, header)
            return
        if receiver.conn_id:
            deliver = partial(self._get_buffer(receiver.peer).receive, receiver.conn_id, header, vector)
        else:
            deliver = partial(self._dispatch, receiver.peer, header, vector)
        if self._slow_peers is None:
            deliver()
        else:
            self._slow_peers.await_last_frame(receiver.peer, header.size, receiver.came_whole, deliver)

    def _on_short(self, receiver: FrameReceiver, header: FrameHeader) -> None:
        if self._slow_peers is not None:
            self._slow_peers.credit(receiver.peer, header.size)
        if (key := (receiver.peer, int(header.meta["bulk"]))) in self._bulk_receivers:
            self._bulk_receivers[key].expect_short(header.version)
        else:
            self._pending_short.setdefault(key, []).append(header.version)

    async def _get_connection(self, peer: str, bulk: bool, resets: int = 0) -> FrameSender | StripedSender:
        """Return a connection to the incarnation of a peer that was current after `resets` resets."""
        if peer in self._lost_peers or resets != self._resets[peer]:
            raise PeerLostError(peer, self._lost_peers.get(peer, "restarted"))
        future = self._outgoing.get((peer, bulk))
        if future is None or (bulk and future.done() and not future.exception() and future.result().closed):
            if self._incarnation is not None:
                self._incarnation.begin_session(peer)
            striped = bulk and self._tcp.streams > 1
            future = asyncio.ensure_future(self._open_streams(peer) if striped else self._open(peer, bulk))
            self._outgoing[peer, bulk] = future
        if not future.done():
            await asyncio.wait([future])  # cancelling the caller leaves the connection to other senders
        if future.cancelled() or resets != self._resets[peer]:
            raise PeerLostError(peer, "restarted")
        return future.result()

    async def _open_streams(self, peer: str) -> StripedSender:
        socks = await asyncio.gather(*(self._connect_socket(peer) for _ in range(self._tcp.streams)))
        return StripedSender([await self._send_hello(sock, peer, True) for sock in socks])

    async def _open(self, peer: str, bulk: bool) -> FrameSender:
        return await self._send_hello(await self._connect_socket(peer), peer, bulk)

    async def _send_hello(self, sock: socket.socket, peer: str, bulk: bool) -> FrameSender:
        """Register a new connection and send its HELLO frame."""
        if bulk:
            self._num_opened[peer] = self._num_opened.get(peer, 0) + 1
        get_last_segment = partial(self._slow_peers.get_segment_size, peer) if self._slow_peers else None
        connection = FrameSender(sock, peer, self._num_opened[peer] if bulk else 0, get_last_segment)
        self._all_outgoing.append(connection)
        if not bulk:
            connection.on_close(lambda reason: self._mark_lost(peer, reason))
        session = {} if self._incarnation is None else self._incarnation.describe_session(peer)
        hello = {"name": self._names.encode(self._name), "bulk": connection.conn_id, **session}
        await connection.send(pack(HELLO, 0, 0.0, hello))
        connection.reset_predictor()
        return connection

    async def _connect_socket(self, peer: str) -> socket.socket:
        """Connect to a peer, retrying on timeout until the outage ends.

        Raises:
            PeerLostError: If the connection fails for any other reason.
        """
        while True:
            sock = socket.socket()
            sock.setblocking(False)
            configure_socket(sock, self._tcp)
            peer_start = self._incarnation and self._incarnation.get_peer_start(peer)
            try:
                await asyncio.get_running_loop().sock_connect(sock, self._addresses[peer])
            except TimeoutError:
                sock.close()
            except OSError as error:
                sock.close()
                if self._incarnation is not None and error.errno == errno.EINVAL:  # this host is still isolated
                    await asyncio.sleep(1e-3)
                    continue
                if self._incarnation is not None and self._incarnation.get_peer_start(peer) != peer_start:
                    continue  # it has started listening since
                self._mark_lost(peer, error.strerror or str(error))
                raise PeerLostError(peer, error.strerror or str(error)) from error
            except asyncio.CancelledError:
                sock.close()
                raise
            else:
                return sock
