"""A TCP connection in the packet model, as the sending process sees it."""

import asyncio
import math
from typing import Protocol

from testbed.engines.sim.packet import runtime
from testbed.engines.sim.paths import PathTable
from testbed.engines.sim.protocols import OnArrival
from testbed.network.last_frame import LastFrame

HELLO_SIZE = 80
"""Size in bytes of the frame with which the real transport opens a connection."""


class ConnectionOwner(Protocol):
    """A connection's view of the network."""

    core: runtime.Core
    paths: PathTable
    loop: asyncio.AbstractEventLoop
    gso_size: int
    """Maximum payload of a packet in bytes."""
    num_pending: int
    """Number of handshakes and messages in progress."""

    def connect(self, connection: PacketConnection) -> tuple[int, int]:
        """Create the connection's TCP state, and return its ID and the bytes that its send buffer always accepts."""


class PacketConnection:
    """Implementation of `testbed.engines.sim.protocols.Connection`. Its TCP state is created on first use.

    As in the real transport, unsent data is limited to the largest message so far, or to one GSO packet if that is
    more. A send returns when its last byte is in the socket buffer.
    """

    __slots__ = (
        "_arrivals", "_id", "_is_aborted", "_is_connected", "_last_frame", "_lock", "_network",
        "_num_senders", "_send_buffer", "_undelivered", "_unsent_limit", "_waiters", "endpoints", "established",
        "last_frame_end",
    )  # fmt: skip

    def __init__(self, network: ConnectionOwner, source: str, target: str, last_frame: LastFrame | None = None) -> None:
        self._network, self.endpoints = network, (source, target)
        self._last_frame = last_frame
        self.last_frame_end = -math.inf
        self.established = self._is_connected = self._is_aborted = False
        self._id, self._send_buffer = -1, 0
        self._arrivals: list[tuple[int, OnArrival]] = []
        """Sizes and callbacks of the messages that have been written but not delivered."""
        self._undelivered, self._unsent_limit = 0, network.gso_size
        self._lock: asyncio.Lock | None = None
        self._num_senders = 0
        """Number of senders that hold or await the lock."""
        self._waiters: list[asyncio.Future[None]] = []

    @property
    def delay(self) -> float:
        return self._network.paths.get_path(*self.endpoints).delay

    def _submit(self, command: int, *args: int) -> None:
        network = self._network
        if self._id < 0:
            self._id, self._send_buffer = network.connect(self)
        network.core.submit(network.loop.time(), (command, self._id, *args))

    async def _wait(self) -> None:
        """Wait for the end of the handshake, for the condition that is being watched, or for `abort`."""
        if not self._is_aborted:
            self._waiters.append(waiter := self._network.loop.create_future())
            await waiter

    def _wake(self) -> None:
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)
        self._waiters.clear()

    def on_notification(self, kind: int) -> None:
        """Handle a notification from the core."""
        if kind == runtime.DELIVERED:
            self._network.num_pending -= 1
            size, on_arrival = self._arrivals.pop(0)
            self._undelivered -= size
            self._await_last_frame(size, on_arrival)
            return
        if kind == runtime.ESTABLISHED:
            self._network.num_pending -= 1
            self._is_connected = True
            self.write(HELLO_SIZE)
        self._wake()

    def _await_last_frame(self, size: int, on_arrival: OnArrival) -> None:
        if self._last_frame is not None:
            loop = self._network.loop
            now = loop.time()
            arrival = self._last_frame.get_arrival(self._last_frame.get_size(size), now)
            if arrival > now or self.last_frame_end >= now:
                self.last_frame_end = max(arrival, self.last_frame_end)
                loop.call_at(self.last_frame_end, on_arrival)
                return
        on_arrival()

    async def shake_hands(self) -> None:
        if self._id < 0 and not self._is_aborted:
            self._id, self._send_buffer = self._network.connect(self)
            self._network.num_pending += 1
        if not self._is_connected:
            await self._wait()

    def write(self, size: int) -> None:
        """Write data whose arrival is of no interest."""
        self._submit(runtime.WRITE_DATA, size)

    def _write_message(self, size: int, on_arrival: OnArrival) -> None:
        network = self._network
        now = network.loop.time()
        last_segment = self._last_frame.get_segment_size(size, now) if self._last_frame else 0
        network.core.submit(now, (runtime.WRITE_MESSAGE, self._id, size, last_segment))
        self._arrivals.append((size, on_arrival))
        self._undelivered += size
        if size > self._unsent_limit:
            self._unsent_limit = size
        network.num_pending += 1

    def try_send(self, size: int, on_arrival: OnArrival) -> bool:
        if self._id < 0 and self.established:
            self._id, self._send_buffer = self._network.connect(self)
        may_block = self._undelivered and self._undelivered + size > self._unsent_limit
        if may_block or self._num_senders or size > self._send_buffer or not self.established:
            return False
        self._write_message(size, on_arrival)
        return True

    async def acquire(self, size: int) -> None:
        self._lock = self._lock or asyncio.Lock()
        self._num_senders += 1
        try:
            await self._lock.acquire()
        except BaseException:
            self._num_senders -= 1
            raise
        try:
            if self._undelivered > (room := max(0, self._unsent_limit - size)):
                self._submit(runtime.WATCH_UNSENT, room)
                await self._wait()
        except BaseException:
            self.release()
            raise

    def release(self) -> None:
        assert self._lock is not None
        self._num_senders -= 1
        self._lock.release()

    async def send(self, size: int, on_arrival: OnArrival) -> None:
        try:
            if self._id < 0:
                self._id, self._send_buffer = self._network.connect(self)
            self._write_message(size, on_arrival)
            if size > self._send_buffer:
                self._submit(runtime.WATCH_BUFFER)
                await self._wait()
        finally:
            self.release()

    def stall(self) -> None:
        if self._id >= 0 or self.established:
            self._submit(runtime.CLOSE)

    def abort(self) -> None:
        self._is_aborted = True
        if self._id >= 0:
            self.stall()
        self._wake()


class InstantConnection:
    """A connection over a path without delay, loss or a rate limit, such as the loopback interface."""

    delay = 0.0
    last_frame_end = -math.inf

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.established = False

    async def shake_hands(self) -> None:
        pass

    def try_send(self, size: int, on_arrival: OnArrival) -> bool:
        return False  # senders must yield, since no amount of data ever blocks them

    async def acquire(self, size: int) -> None:
        await asyncio.sleep(0)

    def release(self) -> None:
        pass

    async def send(self, size: int, on_arrival: OnArrival) -> None:
        self._loop.call_soon(on_arrival)

    def stall(self) -> None:
        pass

    def abort(self) -> None:
        pass
