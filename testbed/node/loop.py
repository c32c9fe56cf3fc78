"""An asyncio event loop with nanosecond timers and few system calls.

Virtual time advances only while all guest processes sleep, so reading the clock once per wake-up is exact. This matters
because a system call costs about 20 microseconds of wall-clock time. The standard epoll selector is unsuitable because
it rounds timeouts up to a millisecond.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import os
import select
import selectors
import struct
import time
from collections.abc import Iterable

_NR_EPOLL_PWAIT2 = 441  # x86-64 system call number
_EVENT = struct.Struct("=Ii4x")  # struct epoll_event, packed on x86-64; Python sets only 32 bits of its data
_MAX_EVENTS = 256
_MAX_SKIPPED_POLLS = 16
"""Maximum number of consecutive non-blocking polls to skip while callbacks are ready."""


class _Timespec(ctypes.Structure):
    _fields_ = (("tv_sec", ctypes.c_long), ("tv_nsec", ctypes.c_long))


class HighResSelector(selectors.EpollSelector):
    """Epoll selector with nanosecond timeouts that caches the time after each wait."""

    def __init__(self) -> None:
        super().__init__()
        self.now = time.monotonic()
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._events = ctypes.create_string_buffer(_EVENT.size * _MAX_EVENTS)
        self._timeout = _Timespec()
        self._timeout_ptr = ctypes.byref(self._timeout)
        self._skipped_polls = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        timeout_ptr = None
        if timeout is not None and timeout <= 0:
            # Ready callbacks take no virtual time, so polling for I/O can be deferred.
            self._skipped_polls += 1
            if self._skipped_polls <= _MAX_SKIPPED_POLLS:
                return []
        self._skipped_polls = 0
        if timeout is not None:
            seconds, fraction = divmod(max(timeout, 0.0), 1)
            carry, nanoseconds = divmod(round(fraction * 1e9), 1_000_000_000)
            self._timeout.tv_sec, self._timeout.tv_nsec = int(seconds) + carry, nanoseconds
            timeout_ptr = self._timeout_ptr
        args = self.fileno(), self._events, _MAX_EVENTS, timeout_ptr, None, ctypes.c_size_t(8)
        count = self._libc.syscall(_NR_EPOLL_PWAIT2, *args)
        if timeout is None or timeout > 0:
            self.now = time.monotonic()
        if count < 0:
            if (error := ctypes.get_errno()) == errno.EINTR:
                return []
            raise OSError(error, os.strerror(error))
        return list(self._decode_events(_EVENT.iter_unpack(self._events.raw[: _EVENT.size * count])))

    def resume(self) -> None:
        """Refresh the clock, and poll for I/O before any timer fires."""
        self.now, self._skipped_polls = time.monotonic(), _MAX_SKIPPED_POLLS

    def _decode_events(self, events: Iterable[tuple[int, ...]]) -> Iterable[tuple[selectors.SelectorKey, int]]:
        keys = self.get_map()
        for mask, fd in events:
            key = keys[fd]
            readable = selectors.EVENT_READ if mask & ~select.EPOLLOUT else 0
            writable = selectors.EVENT_WRITE if mask & ~select.EPOLLIN else 0
            yield key, (readable | writable) & key.events


class HighResLoop(asyncio.SelectorEventLoop):
    """Event loop that uses the time cached by its selector."""

    def __init__(self) -> None:
        self._high_res_selector = HighResSelector()
        super().__init__(self._high_res_selector)
        self._clock_resolution = 1e-9

    def time(self) -> float:
        return self._high_res_selector.now

    def resume(self) -> None:
        """Notify the loop that a callback has blocked the process."""
        self._high_res_selector.resume()


class RealTimeLoop(HighResLoop):
    """Event loop for wall-clock time, which also advances during callbacks."""

    def time(self) -> float:
        return time.monotonic()
