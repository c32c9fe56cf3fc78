"""The sending end of a connection: frames go out one after the other, complete or not at all."""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable

from testbed.api import PeerLost
from testbed.node.frames import SHORT, Frame, pack
from testbed.node.receiver import LINGER, Expectation
from testbed.node.tcp_info import Sent, sent_on

TCP_NOTSENT_LOWAT = 25
MAX_PIECES = 1000
"""buffers in one system call; Linux takes 1024."""
MAX_UNSENT = 2**31 - 1
"""bytes, as the setting is an int. No socket may buffer that much anyway."""
_ZEROS = memoryview(bytes(1 << 20))


class Outgoing:
    """One connection to a peer. Frames of concurrent senders go out in the order in which `send` was called."""

    def __init__(self, sock: socket.socket, peer: str, number: int) -> None:
        self._socket, self.peer = sock, peer
        self.number = number
        """0 for small messages; from 1 on for the successive connections for vectors to this peer."""
        self._turn = asyncio.Lock()
        self._expectation = Expectation()
        self._unsent = 0
        self._full = False
        """Whether the kernel holds more than the limit, so that the next frame waits before its first byte."""
        self._counted = Sent()
        """what the kernel had sent when the connection was closed."""
        self._room: asyncio.Future[None] | None = None
        """Done once the kernel's buffer has room; None if nobody has waited for that."""

    async def send(self, frame: Frame, small: Outgoing | None = None) -> None:
        """Pass a frame to the kernel; returns when its last byte is in the kernel's buffer.

        `small` is the connection for small messages, which announces a frame that is shorter than the receiver expects.
        PeerLost if the connection is gone. Cancelling before the first byte has no effect on the connection; after it,
        half a frame is left and the connection is closed.
        """
        vector = frame.vector
        body = vector.data.cast("B") if vector is not None and vector.size else memoryview(b"")
        length = frame.size
        async with self._turn:
            try:
                self._limit_unsent(length)
                if small is not None and length < self._expectation.length:
                    meta = {"bulk": self.number}
                    await small.send(pack(SHORT, self._expectation.count, 0.0, meta))
                await self._hand_over([memoryview(frame.head), body, *_zeros(frame.padding)])
            except OSError as error:
                self.close()
                raise PeerLost(self.peer, error.strerror or str(error)) from error
            self._expectation.record(length)

    def _limit_unsent(self, length: int) -> None:
        """Let the kernel hold about one unsent frame and no more, so that senders notice a slow link at once."""
        length = min(length, MAX_UNSENT)
        if length > self._unsent:
            self._unsent = length
            self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, length)

    def counts(self) -> Sent:
        """Return what the kernel has sent."""
        return self._counted if self.closed else sent_on(self._socket)

    @property
    def closed(self) -> bool:
        return self._socket.fileno() < 0

    def close(self, reset: bool = False) -> None:
        """Close the connection. What is in the kernel's buffer is still sent, unless the connection is reset."""
        if self.closed:
            return
        self._counted = sent_on(self._socket)
        loop = asyncio.get_running_loop()
        loop.remove_reader(self._socket)
        loop.remove_writer(self._socket)
        if reset:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER)
        self._socket.close()
        if self._room is not None and not self._room.done():
            self._room.set_exception(ConnectionResetError(errno.ECONNRESET, "it closed the connection"))

    def on_end(self, report: Callable[[str], None]) -> None:
        """Call `report` with the reason when the connection ends, which is all that ever comes from the other side."""

        def ended() -> None:
            try:
                why = "" if self._socket.recv(1) else "it closed the connection"
            except BlockingIOError:
                return
            except OSError as error:
                why = error.strerror or str(error)
            self.close()
            report(why)

        asyncio.get_running_loop().add_reader(self._socket, ended)

    def forget_hello(self) -> None:
        """Start counting frames anew, as the hello is not one of them."""
        self._expectation = Expectation()

    async def _hand_over(self, pieces: list[memoryview]) -> None:
        """Pass a whole frame to the kernel: in one system call, if its buffer has room."""
        whole = sum(len(piece) for piece in pieces)
        if self._full:
            await self._writable()
            self._full = False
        left = self._give_kernel(pieces)
        while left:
            begun = sum(len(piece) for piece in left) < whole
            if begun and not self.number:
                # Half of a small message would cost the connection, and with it the peer. The kernel takes
                # the rest as well when it may hold more than one frame for the moment.
                self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, 0)
                left = self._give_kernel(left)
                self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, self._unsent)
                self._full = True
                if not left:
                    return
            try:
                await self._writable()
            except asyncio.CancelledError:
                if begun:
                    self.close()
                raise
            left = self._give_kernel(left)

    def _give_kernel(self, pieces: list[memoryview]) -> list[memoryview]:
        """Pass pieces to the kernel and return those that it has no room for."""
        try:
            sent = self._socket.sendmsg(pieces[:MAX_PIECES])
        except BlockingIOError:
            return pieces
        left = []
        for piece in pieces:
            if sent < len(piece):
                left.append(piece[sent:])
            sent = max(0, sent - len(piece))
        return left

    async def _writable(self) -> None:
        loop = asyncio.get_running_loop()
        room = self._room = loop.create_future()

        def wake() -> None:
            if not room.done():
                room.set_result(None)

        loop.add_writer(self._socket, wake)
        try:
            await room
        finally:
            if not self.closed:
                loop.remove_writer(self._socket)


def _zeros(size: int) -> list[memoryview]:
    """Return `size` zero bytes as views of one small buffer."""
    whole, rest = divmod(size, len(_ZEROS))
    return [_ZEROS] * whole + [_ZEROS[:rest]] * (rest > 0)
