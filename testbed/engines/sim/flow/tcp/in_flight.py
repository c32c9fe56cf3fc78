"""In-order delivery of in-flight messages, including across link changes."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from testbed.engines.sim.flow.tcp.cwnd import rescale_deadline


@dataclass(slots=True)
class _Message:
    due: float
    """Arrival time in the absence of head-of-line blocking."""
    delay: float
    """Propagation delay included in `due`, in seconds."""
    recovered_at: float
    """Arrival time of the last retransmission that the message depends on."""
    on_arrival: Callable[[], None]
    timer: asyncio.TimerHandle


class InFlightQueue:
    """The messages in flight on one connection."""

    __slots__ = ("_hold_until", "_loop", "_messages", "last_arrival")

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._messages: deque[_Message] = deque()
        self.last_arrival = -math.inf
        """Lower bound on the arrival time of the next message."""
        self._hold_until = -math.inf

    def add(self, due: float, delay: float, recovered_at: float, on_arrival: Callable[[], None]) -> None:
        """Schedule the delivery of a fully transmitted message."""
        self.last_arrival = max(due, recovered_at, self.last_arrival)
        timer = self._loop.call_at(self.last_arrival, self._deliver)
        self._messages.append(_Message(due, delay, recovered_at, on_arrival, timer))

    def _deliver(self) -> None:
        self._messages.popleft().on_arrival()

    def hold(self, until: float) -> None:
        """Prevent subsequent messages from arriving before `until`."""
        self._hold_until = until
        self.last_arrival = max(self.last_arrival, until)

    def rescale(self, factor: float, rtt: float) -> None:
        """Reschedule all arrivals, scaling their remaining queueing delay by `factor`."""
        now, arrival = self._loop.time(), -math.inf
        for message in self._messages:
            message.due = rescale_deadline(message.due, message.delay, now, factor)
            message.recovered_at = rescale_deadline(message.recovered_at, 1.5 * rtt, now, factor)
            arrival = max(message.due, message.recovered_at, arrival)
            message.timer.cancel()
            message.timer = self._loop.call_at(arrival, self._deliver)
        self.last_arrival = max(arrival, self._hold_until)
