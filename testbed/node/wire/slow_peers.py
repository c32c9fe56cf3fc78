"""The last frame of each message to and from a peer on a slow path; see `testbed.network.last_frame`."""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from typing import NamedTuple

from testbed.network.last_frame import SlowPaths
from testbed.network.model import HEADER_SIZE


class _Arrival(NamedTuple):
    timer: asyncio.TimerHandle
    deliver: Callable[[], None]


class SlowPeers:
    """A node's view of the slow paths. The messages of each peer arrive in order.

    Args:
        paths: The slow paths of the network.
        hosts: The host of each node.
        own_host: The host of this node.
        clock: Returns the seconds since the start of training.
    """

    def __init__(self, paths: SlowPaths, hosts: Mapping[str, str], own_host: str, clock: Callable[[], float]) -> None:
        self._paths = paths
        self._hosts = hosts
        self._own_host = own_host
        self._clock = clock
        self._loop = asyncio.get_running_loop()
        self._pending: dict[str, deque[_Arrival]] = defaultdict(deque)
        self._credits: dict[str, int] = {}

    def get_segment_size(self, peer: str, size: int) -> int:
        """Return the bytes at the end of a message to `peer` that need a packet of their own."""
        last_frame = self._paths.find(self._own_host, self._hosts[peer])
        if last_frame is None or size <= 2 * last_frame.mss:  # see `_get_delay`
            return 0
        return last_frame.get_segment_size(size, self._clock())

    def credit(self, peer: str, size: int) -> None:
        """Take the time of an announcement of `size` bytes off the next message. A real sender would not send one."""
        self._credits[peer] = size + HEADER_SIZE

    def await_last_frame(self, peer: str, size: int, came_whole: bool, deliver: Callable[[], None]) -> None:
        """Call `deliver` once the last frame of a message that has just been read has been transmitted.

        `came_whole` tells whether one read returned all of it.
        """
        delay = self._get_delay(peer, size, came_whole)
        pending = self._pending[peer]
        if not delay and not pending:
            deliver()
            return
        due = self._loop.time() + delay
        if pending:
            due = max(due, pending[-1].timer.when())
        pending.append(_Arrival(self._loop.call_at(due, self._deliver_oldest, peer), deliver))

    def _get_delay(self, peer: str, size: int, came_whole: bool) -> float:
        last_frame = self._paths.find(self._hosts[peer], self._own_host)
        if last_frame is None:
            return 0.0
        unpaid = last_frame.get_size(size)
        # Two segments are not separated, which spares a wake-up. The read shows whether they shared a packet.
        if came_whole and last_frame.mss < size <= 2 * last_frame.mss:
            unpaid = size + 2 * HEADER_SIZE
        unpaid = max(0, unpaid - self._credits.pop(peer, 0))
        now = self._clock()
        return last_frame.get_arrival(unpaid, now) - now

    def _deliver_oldest(self, peer: str) -> None:
        self._pending[peer].popleft().deliver()  # simultaneous timers fire in any order

    def flush(self, peer: str) -> None:
        """Deliver the messages of a peer now, so that they precede the news that its connection has closed."""
        for arrival in self._pending.pop(peer, ()):
            arrival.timer.cancel()
            arrival.deliver()

    def discard(self) -> None:
        """Drop all messages, because this node has crashed."""
        for pending in self._pending.values():
            for arrival in pending:
                arrival.timer.cancel()
        self._pending.clear()
