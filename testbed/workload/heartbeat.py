"""Heartbeats of a process that trains or evaluates, which distinguish a long computation from a hung one.

Every step and every part of an evaluation begins by reading a batch, so `BatchReader` sends them. The simulator also
sends them as its clock advances.
"""

import time
from collections.abc import Callable

MIN_INTERVAL = 0.2
"""Minimum seconds between two heartbeats."""


class Heartbeat:
    """Rate-limited calls to a listener, which may raise an exception to abandon the computation."""

    def __init__(self) -> None:
        self.listener: Callable[[], None] | None = None
        self._due = 0.0

    def send(self) -> None:
        """Call the listener, unless it was called recently."""
        if self.listener is None:
            return
        now = time.monotonic()
        if now >= self._due:
            self._due = now + MIN_INTERVAL
            self.listener()


HEARTBEAT = Heartbeat()
"""The heartbeat of this process, which forked processes inherit."""
