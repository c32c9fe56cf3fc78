"""Sending end of a connection. Frames are delivered in order and atomically."""

import asyncio
import errno
import socket
from collections.abc import Callable

from testbed.api import PeerLostError
from testbed.node.wire.receiver import LINGER_RESET, SizePredictor
from testbed.node.wire.tcp_info import TcpStats, read_tcp_stats
from testbed.node.wire.wire_format import SHORT, Frame, pack
from testbed.system.padding import make_padding

TCP_NOTSENT_LOWAT = 25
MAX_IOVECS = 1000
"""Maximum number of buffers per sendmsg() call. The Linux limit is 1024."""
MAX_UNSENT = 2**31 - 1
"""Maximum TCP_NOTSENT_LOWAT in bytes (INT_MAX), which exceeds any socket buffer."""
_MSG_EOR = int(socket.MSG_EOR)
"""Flag with which TCP appends no later data to the packet of a complete write."""


def _split(buffers: list[memoryview], size: int) -> tuple[list[memoryview], list[memoryview]]:
    """Return the first `size` bytes of the buffers, and the rest."""
    head = []
    rest = []
    for buffer in buffers:
        if size:
            head.append(buffer[:size])
        if size < len(buffer):
            rest.append(buffer[size:])
        size = max(0, size - len(buffer))
    return head, rest


class FrameSender:
    """Outgoing connection to a peer. Concurrent sends are serialised in call order.

    `get_last_segment` returns the bytes at the end of a frame of a given size that need a packet of their own.
    """

    def __init__(
        self, sock: socket.socket, peer: str, conn_id: int, get_last_segment: Callable[[int], int] | None = None
    ) -> None:
        self._socket, self.peer = sock, peer
        self._get_last_segment = get_last_segment
        self.conn_id = conn_id
        """Connection ID: 0 for the control connection, 1 and up for successive bulk connections."""
        self._lock = asyncio.Lock()
        self._predictor = SizePredictor()
        self._unsent_limit = 0
        self._full = False
        """Whether unsent data exceeds the limit, in which case the next frame must wait before writing."""
        self._final_stats = TcpStats()
        """Transmit counters at the time of closing."""
        self._write_waiter: asyncio.Future[None] | None = None
        """Future resolved when the socket becomes writable, or None if no send has blocked yet."""

    async def send(self, frame: Frame, control: FrameSender | None = None) -> None:
        """Write a frame, returning when its last byte is in the socket buffer.

        Cancellation closes the connection if the frame has been partially written.

        Args:
            frame: Frame to send.
            control: Control connection, used to announce a frame that is shorter than predicted.

        Raises:
            PeerLostError: If the connection is closed.
        """
        vector = frame.vector
        body = vector.data.cast("B") if vector is not None and vector.size else memoryview(b"")
        length = frame.size
        async with self._lock:
            try:
                self._limit_unsent(length)
                if control is not None and length < self._predictor.length:
                    await control.send(pack(SHORT, self._predictor.num_frames, 0.0, {"bulk": self.conn_id}))
                await self._write_all([memoryview(frame.header), body, *make_padding(frame.padding)])
            except OSError as error:
                self.close()
                raise PeerLostError(self.peer, error.strerror or str(error)) from error
            self._predictor.record(length)

    def _limit_unsent(self, length: int) -> None:
        """Limit unsent data to about one frame, so that a slow link applies backpressure immediately."""
        length = min(length, MAX_UNSENT)
        if length > self._unsent_limit:
            self._unsent_limit = length
            self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, length)

    def get_stats(self) -> TcpStats:
        """Return the transmit counters."""
        return self._final_stats if self.closed else read_tcp_stats(self._socket)

    @property
    def closed(self) -> bool:
        return self._socket.fileno() < 0

    def close(self, reset: bool = False) -> None:
        """Close the connection. Buffered data is still sent unless `reset` is true."""
        if self.closed:
            return
        self._final_stats = read_tcp_stats(self._socket)
        loop = asyncio.get_running_loop()
        loop.remove_reader(self._socket)
        loop.remove_writer(self._socket)
        if reset:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER_RESET)
        self._socket.close()
        if self._write_waiter is not None and not self._write_waiter.done():
            self._write_waiter.set_exception(ConnectionResetError(errno.ECONNRESET, "connection closed by peer"))

    def on_close(self, callback: Callable[[str], None]) -> None:
        """Invoke `callback` with the reason when the connection closes.

        The peer never sends data on this socket, so it becomes readable only on EOF or error.
        """

        def on_readable() -> None:
            try:
                reason = "" if self._socket.recv(1) else "connection closed by peer"
            except BlockingIOError:
                return
            except OSError as error:
                reason = error.strerror or str(error)
            self.close()
            callback(reason)

        asyncio.get_running_loop().add_reader(self._socket, on_readable)

    def reset_predictor(self) -> None:
        """Reset the size predictor, which must not count the HELLO frame."""
        self._predictor = SizePredictor()

    async def _write_all(self, buffers: list[memoryview]) -> None:
        """Write all buffers, in a single system call if the socket buffer has enough space."""
        total = sum(len(buffer) for buffer in buffers)
        if self._full:
            await self._wait_writable()
            self._full = False
        last_segment = self._get_last_segment(total) if self._get_last_segment else 0
        remaining = self._try_write(buffers, last_segment)
        while remaining:
            is_partial = sum(len(buffer) for buffer in remaining) < total
            if is_partial and not self.conn_id:
                # Cancelling a partial write would close the control connection and disconnect the peer. Lift the limit
                # temporarily so that the kernel accepts the remainder.
                self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, 0)
                remaining = self._try_write(remaining, last_segment)
                self._socket.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, self._unsent_limit)
                self._full = True
                if not remaining:
                    return
            try:
                await self._wait_writable()
            except asyncio.CancelledError:
                if is_partial:
                    self.close()
                raise
            remaining = self._try_write(remaining, last_segment)

    def _try_write(self, buffers: list[memoryview], last_segment: int) -> list[memoryview]:
        """Write without blocking and return the unwritten buffers. The last `last_segment` bytes start a packet."""
        if last_segment and (size := sum(map(len, buffers)) - last_segment) > 0:
            head, buffers = _split(buffers, size)
            if unwritten := self._send_buffers(head, _MSG_EOR):
                return unwritten + buffers
        return self._send_buffers(buffers, 0)

    def _send_buffers(self, buffers: list[memoryview], flags: int) -> list[memoryview]:
        try:
            sent = self._socket.sendmsg(buffers[:MAX_IOVECS], (), flags)
        except BlockingIOError:
            return buffers
        _, unwritten = _split(buffers, sent)
        return unwritten

    async def _wait_writable(self) -> None:
        loop = asyncio.get_running_loop()
        writable = self._write_waiter = loop.create_future()

        def wake() -> None:
            if not writable.done():
                writable.set_result(None)

        fd = self._socket.fileno()  # given a socket, asyncio formats its addresses, which takes system calls
        loop.add_writer(fd, wake)
        try:
            await writable
        finally:
            if not self.closed:
                loop.remove_writer(fd)
