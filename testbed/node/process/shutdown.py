"""Timer that stops a node at the time limit or on request."""

import asyncio
import os
import select
import time
from typing import cast

from testbed.node.process.loop import NodeLoop
from testbed.node.process.private_clock import read_shared_clock


class ShutdownTimer:
    """Shutdown timer of a node. Times are in seconds relative to `start` on the event loop's clock."""

    def __init__(self, start: float, stop_time: float, stop_fd: int | None = None) -> None:
        """Start the timer. A single earlier stop time may be sent on `stop_fd`."""
        self._loop = cast(NodeLoop, asyncio.get_running_loop())
        self._start, self._stop_time, self._stop_fd = start, stop_time, stop_fd
        self.expired: asyncio.Future[None] = self._loop.create_future()
        """Future resolved when the timer expires."""
        self._timer = self._schedule()
        if stop_fd is not None:
            self._loop.add_reader(stop_fd, self._read_stop_time)

    @property
    def remaining(self) -> float:
        """Seconds until the timer expires."""
        return self._stop_time - (self._loop.time() - self._start)

    def suspend_until(self, when: float) -> None:
        """Block the whole process until `when` or the stop time. The kernel keeps acknowledging data meanwhile."""
        while (timeout := self._start + min(when, self._stop_time) - read_shared_clock()) > 0:
            poll = select.poll()
            if self._stop_fd is not None:
                poll.register(self._stop_fd, select.POLLIN)
            if timeout < 2e-3:  # poll() rounds up to a millisecond
                time.sleep(timeout)
            elif poll.poll(1000 * min(timeout, 3600.0) - 1):
                self._read_stop_time()
        self._loop.resume()

    def _schedule(self) -> asyncio.TimerHandle:
        return self._loop.call_at(self._start + self._stop_time, self._expire)

    def _expire(self) -> None:
        if not self.expired.done():
            self.expired.set_result(None)

    def _read_stop_time(self) -> None:
        stop_fd, self._stop_fd = cast(int, self._stop_fd), None
        self._loop.remove_reader(stop_fd)
        if line := os.read(stop_fd, 4096):  # empty on EOF
            self._stop_time = float(line)
            self._timer.cancel()
            self._timer = self._schedule()
