"""Event loops with nanosecond timers. The standard epoll selector rounds timeouts up to a millisecond.

`HighResLoop` is for guests, which run a recent Linux on x86-64. Virtual time advances only while all guest processes
sleep, so reading the clock once per wake-up is exact. This matters because a system call costs about 20 microseconds of
wall-clock time. `RealTimeLoop` is for the host, and depends on neither its architecture nor its kernel version.
"""

import asyncio
import ctypes
import errno
import os
import select
import selectors
import struct
import time
from typing import Any

from testbed.node.process.private_clock import read_shared_clock
from testbed.system.syscall_batch import CLOCK_GETTIME, EPOLL_PWAIT2, SyscallBatch

_EVENT = struct.Struct("=Ii4x")  # struct epoll_event, packed on x86-64; Python sets only 32 bits of its data
_MAX_EVENTS = 256
_MAX_SKIPPED_POLLS = 16
"""Maximum number of consecutive non-blocking polls to skip while callbacks are ready."""


class _Timespec(ctypes.Structure):
    _fields_ = (("tv_sec", ctypes.c_long), ("tv_nsec", ctypes.c_long))

    def set(self, duration: float) -> None:
        seconds, fraction = divmod(max(duration, 0.0), 1)
        carry, self.tv_nsec = divmod(round(fraction * 1e9), 1_000_000_000)
        self.tv_sec = int(seconds) + carry


class NodeLoop(asyncio.SelectorEventLoop):
    """Base class of the event loops of emulated nodes."""

    def resume(self) -> None:
        """Notify the loop that a callback has blocked the process."""


class HighResSelector(selectors.EpollSelector):
    """Epoll selector with nanosecond timeouts that caches the time after each wait."""

    def __init__(self) -> None:
        super().__init__()
        self.now = read_shared_clock()
        self.published_time: memoryview[Any] = memoryview(bytearray(8)).cast("d")
        """A float that receives the time after each wait."""
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._events = ctypes.create_string_buffer(_EVENT.size * _MAX_EVENTS)
        self._event_bytes = memoryview(self._events).cast("B")
        self._timeout, self._time = _Timespec(), _Timespec()
        self._timeout_address = ctypes.addressof(self._timeout)
        self._keys = self.get_map()
        self._skipped_polls = 0
        wait = EPOLL_PWAIT2, self.fileno(), ctypes.addressof(self._events), _MAX_EVENTS
        read_clock = CLOCK_GETTIME, time.CLOCK_MONOTONIC, ctypes.addressof(self._time)
        self._batch = SyscallBatch([wait, read_clock]) if SyscallBatch.supported else None

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        blocks = timeout is None or timeout > 0
        if not blocks:
            # Ready callbacks take no virtual time, so polling for I/O can be deferred.
            self._skipped_polls += 1
            if self._skipped_polls <= _MAX_SKIPPED_POLLS:
                return []
        self._skipped_polls = 0
        if timeout is not None:
            self._timeout.set(timeout)
        count = self._wait(0 if timeout is None else self._timeout_address, blocks)
        self.published_time[0] = self.now
        if count in (0, -errno.EINTR):
            return []
        if count < 0:
            raise OSError(-count, os.strerror(-count))
        ready = []
        for mask, fd in _EVENT.iter_unpack(self._event_bytes[: _EVENT.size * count]):
            key = self._keys[fd]
            readable = selectors.EVENT_READ if mask & ~select.EPOLLOUT else 0
            writable = selectors.EVENT_WRITE if mask & ~select.EPOLLIN else 0
            ready.append((key, (readable | writable) & key.events))
        return ready

    def resume(self) -> None:
        """Refresh the clock, and poll for I/O before any timer fires."""
        self.now = read_shared_clock()
        self._skipped_polls = _MAX_SKIPPED_POLLS

    def _wait(self, timeout_address: int, read_clock: bool) -> int:
        """Wait for events, and return their number or a negated errno."""
        if self._batch is not None and read_clock:
            self._batch.set_argument(0, 3, timeout_address)
            self._batch.run()
            self.now = (self._time.tv_sec * 1_000_000_000 + self._time.tv_nsec) / 1e9
            return self._batch.results[0]
        args = self.fileno(), self._events, _MAX_EVENTS, ctypes.c_void_p(timeout_address), None, ctypes.c_size_t(8)
        count: int = self._libc.syscall(EPOLL_PWAIT2, *args)
        if read_clock:
            self.now = read_shared_clock()
        return -ctypes.get_errno() if count < 0 else count


class HighResLoop(NodeLoop):
    """Event loop that uses the time cached by its selector."""

    def __init__(self) -> None:
        self._high_res_selector = HighResSelector()
        super().__init__(self._high_res_selector)
        self._clock_resolution = 1e-9

    def time(self) -> float:
        return self._high_res_selector.now

    def resume(self) -> None:
        self._high_res_selector.resume()

    def publish_time(self, target: memoryview[Any]) -> None:
        """Keep the time in a shared float, from which the host learns that the run advances."""
        self._high_res_selector.published_time = target


class RealTimeSelector(selectors.EpollSelector):
    """The standard selector, with timed waits in ppoll(2). Unlike select(2), it accepts descriptors above 1023."""

    def __init__(self) -> None:
        super().__init__()
        self._ppoll = ctypes.CDLL(None, use_errno=True).ppoll
        self._pollfd = ctypes.create_string_buffer(struct.pack("ihh", self.fileno(), select.POLLIN, 0))
        self._timeout = _Timespec()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout <= 0:
            return super().select(timeout)
        self._timeout.set(timeout)
        count = self._ppoll(self._pollfd, ctypes.c_ulong(1), ctypes.byref(self._timeout), None)
        if count < 0 and (code := ctypes.get_errno()) != errno.EINTR:
            raise OSError(code, os.strerror(code))
        return super().select(0) if count else []


class RealTimeLoop(NodeLoop):
    """Event loop for wall-clock time, which also advances during callbacks."""

    def __init__(self) -> None:
        super().__init__(RealTimeSelector())
