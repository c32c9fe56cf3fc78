"""Timer that stops a node at the time limit, on a scheduled host failure or on request."""

from __future__ import annotations

import asyncio
import math
import os


class ShutdownTimer:
    """Shutdown timer of a node. Times are in seconds relative to `start` on the event loop's clock."""

    def __init__(
        self, start: float, stop_time: float, crash_time: float = math.inf, stop_fd: int | None = None
    ) -> None:
        """Start the timer. A single earlier stop time may be sent on `stop_fd`."""
        self._loop = asyncio.get_running_loop()
        self._start, self._stop_time, self._crash_time = start, stop_time, crash_time
        self.expired: asyncio.Future[None] = self._loop.create_future()
        """Future resolved when the timer expires."""
        self._timer = self._schedule()
        if stop_fd is not None:
            self._loop.add_reader(stop_fd, self._read_stop_time, stop_fd)

    @property
    def remaining(self) -> float:
        """Seconds until the timer expires."""
        return min(self._stop_time, self._crash_time) - (self._loop.time() - self._start)

    @property
    def is_crash(self) -> bool:
        """Whether the host fails before the time limit."""
        return self._crash_time < self._stop_time

    def _schedule(self) -> asyncio.TimerHandle:
        return self._loop.call_at(self._start + min(self._stop_time, self._crash_time), self._expire)

    def _expire(self) -> None:
        if not self.expired.done():
            self.expired.set_result(None)

    def _read_stop_time(self, stop_fd: int) -> None:
        self._loop.remove_reader(stop_fd)
        if line := os.read(stop_fd, 4096):  # empty on EOF
            self._stop_time = float(line)
            self._timer.cancel()
            self._timer = self._schedule()
