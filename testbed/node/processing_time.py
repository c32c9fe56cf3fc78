"""Time models for sending a message, compressing outgoing updates and aggregating incoming vectors.

Sizes are those of the `payload`, before `scale`. Of the multipliers of the step time, only `slowdown` applies. A
quantised all-reduce among N workers compresses for 1/N longer, because it also quantises the sum. This work counts
towards neither compute utilisation nor compute energy.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager

from testbed.node.tasks import TaskSet
from testbed.spec.run import Compute
from testbed.spec.throughput import COMPRESSION_METHODS

RecordSpan = Callable[[str, str, int], AbstractContextManager[object]]
"""Factory for a context manager that records a span, given the phase, peer and size in bytes."""


class SendDelay:
    """The fixed cost of a message in seconds. Concurrent waits overlap, and end in the order in which they began."""

    def __init__(self, duration: float) -> None:
        self._duration, self._loop = duration, asyncio.get_running_loop()
        self._waiters: deque[asyncio.Future[None]] = deque()

    def wait(self) -> asyncio.Future[None]:
        """Return a future that is resolved when a message that is sent now can leave the host."""
        self._waiters.append(waiter := self._loop.create_future())
        self._loop.call_later(self._duration, self._release_oldest)  # simultaneous timers fire in any order
        return waiter

    def _release_oldest(self) -> None:
        if not (waiter := self._waiters.popleft()).cancelled():
            waiter.set_result(None)


class MessageProcessor:
    """Model of a node's communication thread, which runs one job at a time, concurrently with training steps.

    A job without a configured throughput takes no time and does not yield to the event loop.
    """

    def __init__(self, compute: Compute, slowdown: float, tasks: TaskSet, record: RecordSpan) -> None:
        self._compute, self._slowdown, self._tasks, self._record_span = compute, slowdown, tasks, record
        self._lock = asyncio.Lock()
        self._pending: dict[str, deque[tuple[int, Callable[[], None]]]] = {}

    async def compress(self, method: str, size: int) -> None:
        """Wait for the time it takes to encode and decode `size` uncompressed bytes."""
        if method not in COMPRESSION_METHODS:
            raise ValueError(f"{method!r} is not a compression method; use one of {', '.join(COMPRESSION_METHODS)}")
        await self._process("compress", "", size, getattr(self._compute.compression, method))

    def aggregate(self, sender: str, size: int, callback: Callable[[], None]) -> None:
        """Call `callback` once `size` received bytes and all earlier messages from `sender` have been processed."""
        if sender in self._pending:
            self._pending[sender].append((size, callback))
        elif size and self._compute.aggregation:
            self._pending[sender] = deque([(size, callback)])
            self._tasks.spawn(self._drain(sender))
        else:
            callback()

    async def _drain(self, sender: str) -> None:
        while self._pending[sender]:
            size, callback = self._pending[sender].popleft()
            await self._process("aggregate", sender, size, self._compute.aggregation)
            callback()
        del self._pending[sender]

    async def _process(self, phase: str, peer: str, size: int, throughput: float | None) -> None:
        if size and throughput:
            async with self._lock:
                with self._record_span(phase, peer, size):
                    await asyncio.sleep(8 * size / throughput * self._slowdown)
