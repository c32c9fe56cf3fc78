"""Frames over TCP with asyncio: opening connections, configuring them, and handling their end.

Every pair of nodes that communicates has, per direction, one connection for vectors and one for small messages, so that
a small message never queues behind a model. With several `streams`, vectors are spread over as many connections. A
connection carries frames one way; the other way carries acknowledgements. Nothing here depends on what a frame means.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, cast

from testbed.api import PeerLost, Vector
from testbed.network.model import Tcp
from testbed.node.frames import HELLO, SHORT, Frame, Head, pack
from testbed.node.receiver import Incoming
from testbed.node.sender import Outgoing
from testbed.node.tcp_info import Sent

if TYPE_CHECKING:  # whoever has a single stream does not need it
    from testbed.node.striping import Ranges, Streams

PORT = 7000
"""of the first node; each further node has the next one."""
LONGEST_CUT = 2**31 - 1
"""milliseconds, 25 days, that a connection survives without hearing from the other end, the most that the setting
holds. Linux gives up after a quarter of an hour (tcp_retries2)."""
MAX_TRIES = 127
"""attempts to open a connection, the last ones two minutes apart; the most that the setting holds."""

Deliver = Callable[[str, Head, Vector], None]
Lose = Callable[[str, str], None]


class SettingRefused(Exception):
    """The kernel did not accept a socket setting."""


def configure(sock: socket.socket, tcp: Tcp) -> None:
    """Set congestion control and check it: SettingRefused if it differs. Also send without delay and never time out."""
    wanted = tcp.congestion.encode()
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, LONGEST_CUT)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_SYNCNT, MAX_TRIES)  # a listening socket repeats its answer as often
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, wanted)
    except OSError as error:
        raise SettingRefused(f"this kernel has no congestion control {tcp.congestion!r}") from error
    actual = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0")
    if actual != wanted:
        raise SettingRefused(f"congestion control is {actual.decode()!r} where {tcp.congestion!r} was set")


class OrderedVectors:
    """The vectors of one peer, in order. Each of its connections begins where the one before it was given up.

    That one may still have complete messages in flight, so what arrives on the next waits for its end.
    """

    def __init__(self, give: Callable[[Head, Vector], None]) -> None:
        self._give = give
        self._current = 1
        """The first connection that has not ended."""
        self._ended: set[int] = set()
        self._held: dict[int, list[tuple[Head, Vector]]] = {}

    def receive(self, number: int, head: Head, vector: Vector) -> None:
        """Take a message from connection `number`."""
        if number == self._current:
            self._give(head, vector)
        else:
            self._held.setdefault(number, []).append((head, vector))

    def ended(self, number: int) -> None:
        """Note that connection `number` brings no more."""
        self._ended.add(number)
        while self._current in self._ended:
            self._ended.discard(self._current)
            self._current += 1
            for head, vector in self._held.pop(self._current, []):
                self._give(head, vector)


class Transport:
    """A node's connections to its peers.

    The peer counts as alive as long as the connection for small messages: when that ends, the peer is lost. When one
    for vectors ends, the message in flight is lost with it, and the next vector opens another.
    """

    def __init__(
        self, name: str, addresses: dict[str, tuple[str, int]], tcp: Tcp, deliver: Deliver, lose: Lose
    ) -> None:
        self._name, self._addresses, self._tcp = name, addresses, tcp
        self._deliver, self._report_lost = deliver, lose
        self._outgoing: dict[tuple[str, bool], asyncio.Future[Outgoing | Streams]] = {}
        self._opened: dict[str, int] = {}
        """Number of connections for vectors opened to each peer so far."""
        self._incoming: dict[Incoming, None] = {}
        self._all_outgoing: list[Outgoing] = []
        self._all_incoming: list[Incoming] = []
        """Every connection there ever was, to count what it has sent."""
        self._bulk: dict[tuple[str, int], Incoming] = {}
        self._early: dict[tuple[str, int], list[int]] = {}
        """Announcements that have overtaken their connection's hello."""
        self._vectors: dict[str, OrderedVectors | Ranges] = {}
        self._turns: dict[tuple[str, bool], asyncio.Lock] = {}
        """By peer and whether the frame has a vector: held by the sender of a frame, also while its connection is
        replaced."""
        self._lost: dict[str, str] = {}
        self._server: asyncio.Server | None = None

    async def listen(self) -> None:
        """Start accepting connections."""
        sock = socket.socket()
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        configure(sock, self._tcp)  # accepted connections inherit it
        sock.bind(self._addresses[self._name])
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(self._accept, sock=sock, backlog=1024)

    async def connect(self, peer: str) -> None:
        """Open both connections to a peer ahead of their first use."""
        await self._connection(peer, True)
        await self._connection(peer, False)

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a frame to a peer. PeerLost if it cannot be reached."""
        if peer not in self._addresses:
            raise PeerLost(peer, f"no such node; there are {', '.join(self._addresses)}")
        # A call during the opening of a connection must not overtake those that wait for it.
        async with self._turns.setdefault((peer, frame.vector is not None), asyncio.Lock()):
            small = await self._small(peer)
            if frame.vector is None:
                await small.send(frame)
            else:
                bulk = await self._connection(peer, True)
                await bulk.send(frame, small)

    def sent(self) -> dict[str, Sent]:
        """Return what the kernel has sent to each peer on all connections so far, including acknowledgements."""
        totals: dict[str, Sent] = {}
        ends = [(outgoing.peer, outgoing.counts()) for outgoing in self._all_outgoing]
        ends += [(incoming.sender, incoming.counts()) for incoming in self._all_incoming if incoming.sender]
        for peer, counts in ends:
            totals[peer] = totals.get(peer, Sent()) + counts
        return totals

    def die(self) -> None:
        """Reset every connection, as if this process had been killed."""
        if self._server is not None:
            self._server.close()
        for ready in self._outgoing.values():
            if ready.done() and not ready.cancelled() and ready.exception() is None:
                ready.result().close(reset=True)
        for incoming in self._incoming:
            incoming.reset()

    def _accept(self) -> Incoming:
        incoming = Incoming(self._take, self._ended, self._greet)
        self._incoming[incoming] = None
        self._all_incoming.append(incoming)
        return incoming

    def _greet(self, incoming: Incoming) -> None:
        if incoming.number:
            key = incoming.peer, incoming.number
            self._bulk[key] = incoming
            for number in self._early.pop(key, []):
                incoming.expect_short(number)

    def _ended(self, incoming: Incoming, why: str, broken: bool) -> None:
        self._incoming.pop(incoming, None)
        if self._bulk.pop((incoming.peer, incoming.number), None) is not None:
            self._vectors_of(incoming.peer).ended(incoming.number)
        if broken or not incoming.number:
            self._lose(incoming.peer or "an unknown node", why)

    def _lose(self, peer: str, why: str) -> None:
        if peer not in self._lost:
            self._lost[peer] = why
            self._report_lost(peer, why)

    def _vectors_of(self, peer: str) -> OrderedVectors | Ranges:
        if peer not in self._vectors:
            vectors = OrderedVectors(lambda head, vector: self._hand_on(peer, head, vector))
            self._vectors[peer] = vectors if self._tcp.streams == 1 else self._ranges_of(vectors)
        return self._vectors[peer]

    def _ranges_of(self, vectors: OrderedVectors) -> Ranges:
        from testbed.node.striping import Ranges

        return Ranges(vectors, self._tcp.streams)

    def _hand_on(self, sender: str, head: Head, vector: Vector) -> None:
        """Deliver a message; if handling it fails, say in an exchange, the connection stays unaffected."""
        try:
            self._deliver(sender, head, vector)
        except Exception as error:
            loop = asyncio.get_running_loop()
            loop.call_exception_handler({"message": f"{head.tag!r} from {sender} failed", "exception": error})

    def _take(self, incoming: Incoming, head: Head, vector: Vector) -> None:
        if incoming.number:
            self._vectors_of(incoming.peer).receive(incoming.number, head, vector)
            return
        if head.tag != SHORT:
            self._hand_on(incoming.peer, head, vector)
            return
        key = incoming.peer, int(head.meta["bulk"])
        if key in self._bulk:
            self._bulk[key].expect_short(head.version)
        else:
            self._early.setdefault(key, []).append(head.version)

    async def _small(self, peer: str) -> Outgoing:
        """Return the connection for small messages."""
        return cast(Outgoing, await self._connection(peer, False))

    async def _connection(self, peer: str, bulk: bool) -> Outgoing | Streams:
        if peer in self._lost:
            raise PeerLost(peer, self._lost[peer])
        ready = self._outgoing.get((peer, bulk))
        if ready is None or (bulk and ready.done() and not ready.exception() and ready.result().closed):
            several = bulk and self._tcp.streams > 1
            ready = asyncio.ensure_future(self._open_streams(peer) if several else self._open(peer, bulk))
            self._outgoing[peer, bulk] = ready
        return ready.result() if ready.done() else await asyncio.shield(ready)

    async def _open_streams(self, peer: str) -> Streams:
        from testbed.node.striping import Streams

        socks = await asyncio.gather(*(self._reach(peer) for _ in range(self._tcp.streams)))
        return Streams([await self._begin(sock, peer, True) for sock in socks])

    async def _open(self, peer: str, bulk: bool) -> Outgoing:
        return await self._begin(await self._reach(peer), peer, bulk)

    async def _begin(self, sock: socket.socket, peer: str, bulk: bool) -> Outgoing:
        """Introduce this node on a new connection."""
        if bulk:
            self._opened[peer] = self._opened.get(peer, 0) + 1
        connection = Outgoing(sock, peer, self._opened[peer] if bulk else 0)
        self._all_outgoing.append(connection)
        if not bulk:
            connection.on_end(lambda why: self._lose(peer, why))
        await connection.send(pack(HELLO, 0, 0.0, {"name": self._name, "bulk": connection.number}))
        connection.forget_hello()
        return connection

    async def _reach(self, peer: str) -> socket.socket:
        """Open a new connection, however long the path is cut. PeerLost if nobody is there."""
        while True:
            sock = socket.socket()
            sock.setblocking(False)
            configure(sock, self._tcp)
            try:
                await asyncio.get_running_loop().sock_connect(sock, self._addresses[peer])
            except TimeoutError:
                sock.close()
            except OSError as error:
                sock.close()
                raise PeerLost(peer, error.strerror or str(error)) from error
            else:
                return sock
