"""The receiving end of a connection: turns bytes into frames, with only as many wake-ups as there are frames.

On a virtual clock every segment would wake the receiver separately, and wake-ups are what costs most. So the kernel is
told how many bytes to wait for (SO_RCVLOWAT): the rest of the current frame, and between frames the length of the last
two, if they were equal. A sender whose next frame is shorter than that announces it beforehand, over the connection for
small messages (`Expectation` keeps both ends in step).
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable
from typing import cast

import numpy as np

from testbed.api import Vector
from testbed.node.frames import HELLO, BadFrame, Head, unpack
from testbed.node.tcp_info import Sent, sent_on

SCRATCH = 65536
LINGER = struct.pack("ii", 1, 0)
"""SO_LINGER value with which closing a socket resets the connection."""
LARGEST_WAKE = 1 << 20
"""bytes; the receiver is woken at least this often, so that its buffer never limits the window."""

_NOTHING: Vector = np.empty(0, np.float32)
_PADDING = memoryview(bytearray(LARGEST_WAKE))
"""Where the padding of all connections is read to; nobody looks at it."""


class Expectation:
    """The expected length of the next frame, which both ends derive from the frames so far."""

    def __init__(self) -> None:
        self.count = 0
        """frames so far."""
        self._last = 0
        self._length = 0

    @property
    def length(self) -> int:
        """Minimum bytes of the next frame, unless it is announced as shorter; 0 if unknown."""
        return min(self._length, LARGEST_WAKE)

    def record(self, length: int) -> None:
        """Take a frame of that many bytes into account."""
        self.count += 1
        self._length = length if length == self._last and length > SCRATCH // 4 else 0
        self._last = length


class Incoming(asyncio.BufferedProtocol):
    """Reads heads into a small scratch buffer, and the vectors that follow straight into memory of their own."""

    def __init__(
        self,
        deliver: Callable[[Incoming, Head, Vector], None],
        ended: Callable[[Incoming, str, bool], None],
        greet: Callable[[Incoming], None],
    ) -> None:
        self._deliver, self._ended, self._greet = deliver, ended, greet
        self._scratch = memoryview(bytearray(SCRATCH))
        self._buffer = self._scratch
        self._filled = 0
        self._head: Head | None = None
        self._vector: Vector = _NOTHING
        self._body = memoryview(b"")
        self._received = 0
        self._skip = 0
        """bytes of padding still to come."""
        self._low_water = 1
        self._expectation = Expectation()
        self._short: set[int] = set()
        self.peer = ""
        """The sender's name; empty before its hello, and once its end has been reported."""
        self.sender = ""
        """The same, but kept after the end."""
        self._counted = Sent()
        self.number = 0
        """0 for small messages; from 1 on for the peer's successive connections for vectors."""

    def counts(self) -> Sent:
        """Return what the kernel has sent, which is acknowledgements."""
        return self._counted if self._socket.fileno() < 0 else sent_on(self._socket)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._socket: socket.socket = transport.get_extra_info("socket")

    def connection_lost(self, error: Exception | None) -> None:
        self._counted = sent_on(self._socket)  # the socket is closed next
        if self.peer:
            self._ended(self, str(error) if error else "it closed the connection", False)

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._head is None:
            return self._buffer[self._filled :]
        return self._body[self._received :] if self._received < self._head.payload else _PADDING[: self._skip]

    def buffer_updated(self, nbytes: int) -> None:
        try:
            if self._head is None:
                self._filled += nbytes
                self._read_buffer()
                return
            if self._received < self._head.payload:
                self._received += nbytes
            else:
                self._skip -= nbytes
            self._read_body()
        except (BadFrame, ValueError) as error:
            self._transport.abort()
            self._ended(self, str(error), True)
            self.peer = ""  # its end has been reported

    def reset(self) -> None:
        """Close the connection immediately, with a reset."""
        if not self._transport.is_closing():
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER)
            self.peer = ""  # closing it ourselves is no loss of the peer
            self._transport.abort()

    def expect_short(self, number: int) -> None:
        """Note the sender's announcement that frame `number` is shorter than those before it."""
        self._short.add(number)
        if self._head is None:
            self._wait_for_frame()

    def _read_buffer(self) -> None:
        """Take every complete frame from the buffer, and begin the one that is there in part."""
        start = 0
        while self._head is None and (unpacked := unpack(self._buffer[start : self._filled])) is not None:
            head, length = unpacked
            begin = start + length
            have = min(head.payload, self._filled - begin)
            skipped = min(head.padding, self._filled - begin - have)
            start = begin + have + skipped
            if have == head.payload and skipped == head.padding:
                self._complete(head, self._extract(begin, have))
            else:
                self._begin_body(head, begin, have)
                self._skip = head.padding - skipped
        self._keep_rest(start)
        if self._head is None:
            self._wait_for_frame()
        else:
            self._wait_for_rest(self._head)

    def _extract(self, begin: int, size: int) -> Vector:
        """Return the vector at `begin`. A buffer that held just this one frame becomes the vector's own memory."""
        if not size:
            return _NOTHING
        vector: Vector = np.frombuffer(self._buffer[begin : begin + size], np.float32)
        return vector if self._buffer is not self._scratch and begin + size == len(self._buffer) else vector.copy()

    def _begin_body(self, head: Head, begin: int, have: int) -> None:
        self._vector = np.empty(head.payload // 4, np.float32)
        self._body = self._vector.data.cast("B")
        self._body[:have] = self._buffer[begin : begin + have]
        self._head, self._received = head, have

    def _read_body(self) -> None:
        head = self._head
        assert head is not None
        if self._received < head.payload or self._skip:
            self._wait_for_rest(head)
            return
        vector, self._vector, self._head = self._vector, _NOTHING, None
        self._complete(head, vector)
        self._wait_for_frame()

    def _complete(self, head: Head, vector: Vector) -> None:
        if head.tag == HELLO:
            if not {"name", "bulk"} <= head.meta.keys():
                raise BadFrame(f"a hello must hold name and bulk; this one holds {head.meta}")
            self.peer = self.sender = str(head.meta["name"])
            self.number = int(head.meta["bulk"])
            self._greet(self)
            return
        if not self.peer:
            raise BadFrame("the first frame of a connection must be a hello")
        self._short.discard(self._expectation.count)
        self._expectation.record(head.size)
        self._deliver(self, head, vector)

    def _keep_rest(self, start: int) -> None:
        """Move the rest of the buffer to the front of the scratch buffer."""
        left = self._filled - start
        if left or self._buffer is self._scratch:
            self._scratch[:left] = bytes(self._buffer[start : self._filled])
            self._buffer = self._scratch
        else:
            self._buffer = self._scratch
        self._filled = left

    def _wait_for_rest(self, head: Head) -> None:
        """Wait for the rest of the vector, or else of the padding, which is read to a separate place."""
        self._set_low_water(min(head.payload - self._received or self._skip, LARGEST_WAKE))

    def _wait_for_frame(self) -> None:
        """Wait for the next frame, none of which is here yet: for all of it, if its length is known."""
        length = self._expectation.length
        if length and not self._filled and self._expectation.count not in self._short:
            self._buffer = np.empty(length, np.uint8).data
        elif not self._filled:
            self._buffer, length = self._scratch, 1
        else:
            length = 1
        self._set_low_water(max(length, 1))

    def _set_low_water(self, size: int) -> None:
        if size != self._low_water:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)
            self._low_water = size
