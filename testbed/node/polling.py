"""Detection of nodes that poll for a message which nothing can send any more."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial

from testbed.node.node import NodeImpl

MIN_POLLS = 1_000_000
MIN_IDLE_TIME = 3600.0
"""Virtual seconds without activity. Like `MIN_POLLS`, this allows for a node that gives up after many attempts."""


class PollingDetector:
    """Observer of a run's idle periods. A node that reads the clock may have a deadline, so it is never stuck."""

    def __init__(self, nodes: Sequence[NodeImpl]) -> None:
        self._nodes = nodes
        self._activity: object = None
        self._idle_since = 0.0
        self._num_polls = 0
        self._has_read_clock = False
        self._watches_clocks = False

    def is_stuck(self, now: float, activity: object, num_timers: int) -> bool:
        """Return whether `activity` has long been the same, and the only timer belongs to a node that keeps polling."""
        if activity != self._activity:
            self._activity = activity
            self._idle_since = now
            for node in self._nodes:
                node.empty_polls = Counter()
        previous = self._num_polls
        self._num_polls = max((node.empty_polls.total() for node in self._nodes if node.empty_polls), default=0)
        if num_timers > 1 or self._num_polls <= max(previous, MIN_POLLS) or now - self._idle_since < MIN_IDLE_TIME:
            return False
        if not self._watches_clocks:
            self._watches_clocks = True
            for node in self._nodes:
                node.now = partial(self._read_clock, node.now)  # type: ignore[method-assign]
            return False
        return not self._has_read_clock

    def _read_clock(self, clock: Callable[[], float]) -> float:
        self._has_read_clock = True
        return clock()
