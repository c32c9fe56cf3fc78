"""Messages of a connection in flight: sent and not yet arrived. They arrive in order, however links change."""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from testbed.engines.sim.tcp.cwnd import rescheduled


@dataclass(slots=True)
class _Message:
    due: float
    """when it arrives, unless an earlier message is late."""
    delay: float
    """seconds of propagation before `due`."""
    repaired: float
    """when the last retransmission of bytes before its end arrives."""
    arrive: Callable[[], None]
    timer: asyncio.TimerHandle


class Flight:
    """The messages in flight on one connection."""

    __slots__ = ("_held", "_loop", "_messages", "last")

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._messages: deque[_Message] = deque()
        self.last = -math.inf
        """seconds; nothing that leaves now arrives earlier."""
        self._held = -math.inf

    def add(self, due: float, delay: float, repaired: float, arrive: Callable[[], None]) -> None:
        """Add a message that has left."""
        self.last = max(due, repaired, self.last)
        timer = self._loop.call_at(self.last, self._arrived)
        self._messages.append(_Message(due, delay, repaired, arrive, timer))

    def _arrived(self) -> None:
        self._messages.popleft().arrive()

    def hold(self, until: float) -> None:
        """Let nothing that leaves from now on arrive before `until`."""
        self._held = until
        self.last = max(self.last, until)

    def rescale(self, factor: float, round_trip: float) -> None:
        """Adjust arrivals to a queue that takes `factor` times as long to drain from now on."""
        now, before = self._loop.time(), -math.inf
        for message in self._messages:
            message.due = rescheduled(message.due, message.delay, now, factor)
            message.repaired = rescheduled(message.repaired, 1.5 * round_trip, now, factor)
            before = max(message.due, message.repaired, before)
            message.timer.cancel()
            message.timer = self._loop.call_at(before, self._arrived)
        self.last = max(before, self._held)
