"""TLS on the connections between nodes, each of which carries data in one direction.

Both ends encrypt in memory and keep their plain socket. Unlike with asyncio's TLS, the sender's backpressure and the
TCP counters therefore work as they do without encryption.
"""

import asyncio
import socket
import ssl
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any, cast

from testbed.engines.hosts.link import TlsError
from testbed.engines.hosts.tls import Credentials, authenticate
from testbed.node.wire.receiver import FrameReceiver

BLOCK_BYTES = 1 << 16
"""Bytes that are encrypted at once: four full records."""


class EncryptingSocket(socket.socket):
    """A non-blocking socket whose `sendmsg` encrypts."""

    async def start_tls(self, credentials: Credentials, peer: int, greeting: bytes) -> None:
        """Authenticate the rank `peer`, and send it the first bytes.

        Raises:
            TlsError: If its certificate is not accepted.
            OSError: If the connection fails.
        """
        loop = asyncio.get_running_loop()
        incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = credentials.wrap_bio(incoming, self._outgoing, peer)
        self._unsent = memoryview(b"")
        while True:
            with suppress(ssl.SSLWantReadError):
                authenticate(self._tls)
                break
            await loop.sock_sendall(self, self._outgoing.read())
            data = await loop.sock_recv(self, BLOCK_BYTES)
            if not data:
                raise ConnectionAbortedError("connection closed by peer")
            incoming.write(data)
        self._tls.write(greeting)
        await loop.sock_sendall(self, self._outgoing.read())

    def sendmsg(self, buffers: Iterable[Any], *_: Any) -> int:
        """Send as much as the kernel accepts, and return the number of bytes of `buffers` that this covers.

        An encrypted block cannot be taken back. Until the kernel has all of it, its last byte counts as unsent. The
        caller thus either continues with that byte, or closes the connection as after any partial frame.
        """
        views = [memoryview(buffer) for buffer in buffers if len(buffer)]
        count = 0
        if self._unsent:
            if not self._flush():
                return 0
            views[0] = views[0][1:]
            count = 1
        for block in _iter_blocks(views):
            self._tls.write(block)
            self._unsent = memoryview(self._outgoing.read())
            count += len(block)
            if not self._flush():
                return count - 1
        return count

    def _flush(self) -> bool:
        """Return whether the kernel has accepted the rest of the current block."""
        with suppress(BlockingIOError):
            count = self.send(self._unsent)
            self._unsent = self._unsent[count:]
        return not self._unsent


def _iter_blocks(views: Iterable[memoryview]) -> Iterator[bytearray]:
    """Join and divide buffers into blocks, so that a frame's header needs no record and no packet of its own."""
    block = bytearray()
    for view in views:
        rest = view
        while rest:
            space = BLOCK_BYTES - len(block)
            block += rest[:space]
            rest = rest[space:]
            if len(block) == BLOCK_BYTES:
                yield block
                block = bytearray()
    if block:
        yield block


class DecryptingLayer(asyncio.Protocol, asyncio.Transport):
    """The protocol of an accepted connection, and the transport of the protocol that reads its clear text."""

    def __init__(self, credentials: Credentials, protocol: asyncio.BaseProtocol) -> None:
        self.rank: int | None = None
        """Rank of the peer, once it is authenticated."""
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = credentials.wrap_bio(self._incoming, self._outgoing)
        self.set_protocol(protocol)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._protocol.connection_made(self)

    def connection_lost(self, error: Exception | None) -> None:
        self._protocol.connection_lost(error)

    def data_received(self, data: bytes) -> None:
        self._incoming.write(data)
        try:
            if self.rank is None:
                self.rank = authenticate(self._tls)
            while not self.is_closing():
                self._read_record()
        except ssl.SSLWantReadError:
            self._transport.write(self._outgoing.read())
        except ssl.SSLError, TlsError:
            self.abort()

    def _read_record(self) -> None:
        buffer = cast(memoryview, self._protocol.get_buffer(-1))
        data = self._tls.read(min(len(buffer), BLOCK_BYTES))
        if not data:
            self.abort()
            return
        buffer[: len(data)] = data
        self._protocol.buffer_updated(len(data))

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = cast(asyncio.BufferedProtocol, protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def abort(self) -> None:
        self._transport.abort()


class TlsReceiver(FrameReceiver):
    """A frame receiver above a `DecryptingLayer`."""

    @property
    def rank(self) -> int | None:
        """The rank whose certificate the peer has."""
        return cast(DecryptingLayer, self._transport).rank

    def _set_low_water(self, size: int) -> None:
        """Leave SO_RCVLOWAT alone. The kernel does not count the part of a record that has already been read."""
