"""A virtual-time asyncio event loop that skips to the next timer when idle.

Sockets and threads are unsupported. Timers with equal deadlines, which are common in simulations, fire in FIFO order.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import Context
from functools import partial
from heapq import heapify, heappop, heappush
from typing import Any

AdvanceClock = Callable[[float | None], float]
"""Callback that maps the next timer deadline (None if there is none) to the new clock value."""
RESOLUTION = 1e-12
"""Clock resolution in seconds. Timers within this interval fire together."""
MIN_PRUNE_SIZE = 100
"""Minimum heap size for pruning cancelled timers."""


class Callback(partial[object]):
    """A lightweight `asyncio.Handle` without debugging support, since a long run creates millions.

    Exceptions propagate out of the loop.
    """

    _cancelled = False

    def cancel(self) -> None:
        self._cancelled = True

    def cancelled(self) -> bool:
        return self._cancelled


class SimLoop(asyncio.BaseEventLoop):
    """An event loop whose virtual clock starts at 0. Exceptions raised by `advance` propagate out of the loop."""

    _ready: deque[Callback]  # defined by BaseEventLoop
    _stopping: bool

    def __init__(self, advance: AdvanceClock) -> None:
        super().__init__()
        self._advance = advance
        self._now = 0.0
        self._timers: list[tuple[float, int, Callback]] = []
        """Heap of (deadline, sequence number, callback)."""
        self._sequence = 0
        self.create_future = partial(asyncio.Future, loop=self)  # type: ignore[method-assign]
        self.get_debug = bool  # type: ignore[method-assign]  # every future asks, and this returns False fastest
        self._prune_at = MIN_PRUNE_SIZE
        """Heap size above which cancelled timers are pruned."""

    def time(self) -> float:
        return self._now

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Callback:
        timer = Callback(callback, *args) if context is None else Callback(context.run, callback, *args)
        self._sequence += 1
        heappush(self._timers, (when, self._sequence, timer))
        return timer

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Callback:
        return self.call_at(self._now + delay, callback, *args, context=context)

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Callback:
        handle = Callback(callback, *args) if context is None else Callback(context.run, callback, *args)
        self._ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]  # asyncio closes an abandoned generator with this

    def _run_once(self) -> None:
        """Run callbacks until the loop is stopped.

        The base implementation polls for I/O on every iteration, which would dominate the run time.
        """
        ready, timers = self._ready, self._timers
        while True:
            if not ready and not self._stopping:
                deadline = timers[0][0] if timers else None
                if timers and (timers[0][2]._cancelled or len(timers) > self._prune_at):
                    deadline = self._get_next_deadline()
                if (now := self._advance(deadline)) > self._now:
                    self._now = now
            end_time = self._now + RESOLUTION
            while timers and timers[0][0] <= end_time:  # inclusive: RESOLUTION is rounded away at large times
                ready.append(heappop(timers)[2])
            for _ in range(len(ready)):  # newly scheduled callbacks run in the next iteration
                callback = ready.popleft()
                if not callback._cancelled:
                    callback()
            if self._stopping:
                return

    def count_timers(self) -> int:
        """Return the number of pending timers."""
        return sum(not timer._cancelled for _, _, timer in self._timers)

    def _get_next_deadline(self) -> float | None:
        """Return the deadline of the next active timer, or None."""
        timers = self._timers
        if len(timers) > self._prune_at:
            timers[:] = [entry for entry in timers if not entry[2]._cancelled]
            heapify(timers)
            self._prune_at = max(MIN_PRUNE_SIZE, 2 * len(timers))
        while timers and timers[0][2]._cancelled:
            heappop(timers)
        return timers[0][0] if timers else None

    def _write_to_self(self) -> None:
        """Do nothing, since the loop is single-threaded."""
