"""The progress that a run loses while hosts are down.

It shows in one of three ways. Workers take fewer steps. They keep computing while their exchanges stand still. Or both
continue, but the loss stagnates until a worker returns with its data.
"""

import math
from bisect import bisect_right
from collections.abc import Callable

import numpy as np

from testbed.analysis.bottleneck.causes import Attribution
from testbed.analysis.bottleneck.loss_curve import LossCurve
from testbed.analysis.measures.failures.outages import get_host, merge_outages
from testbed.spec.run import Failure, RunSpec

WAITS = ("idle", "timeout")
"""Causes that a failure explains completely, if a host is down at the time."""
STANDSTILL = 0.75
"""Drop in the rate of exchanges from which the steps in the meantime count as wasted."""


class FailureCost:
    """The failures in the first `end` seconds of a run, given the times at which its steps and exchanges ended.

    `always_times_out` means that rounds time out even while every host is up.
    """

    def __init__(
        self, spec: RunSpec, end: float, steps: np.ndarray, exchanges: np.ndarray, get_curve: Callable[[], LossCurve],
        *, always_times_out: bool = False,
    ) -> None:  # fmt: skip
        self._always_times_out = always_times_out
        self._failures = [failure for failure in spec.failures if failure.time < end]
        self._end = end
        self._starts, self._ends = merge_outages(self._failures, end)
        durations = self._ends - self._starts
        self._downtime = float(durations.sum())
        self._lost = self._compute_drop(steps)
        if (drop := self._compute_drop(exchanges)) > STANDSTILL:
            self._lost = max(self._lost, drop)
        if self._downtime:
            longest = durations.argmax()
            stagnation = get_curve().compute_stagnation(self._starts[longest], self._ends[longest])
            self._lost = max(self._lost, float(stagnation * durations[longest] / self._downtime))

    def find_failure(self, instant: float, node: str | None = None) -> Failure | None:
        """Return the outage at an instant that ends last, optionally only of a node's host."""
        index = bisect_right(self._starts, instant) - 1
        if index < 0 or instant >= self._ends[index]:
            return None
        current = [failure for failure in self._failures if failure.time <= instant < failure.end]
        if node:
            current = [failure for failure in current if failure.host == get_host(node)]
        return max(current, key=lambda failure: failure.end, default=None)

    def charge(self, parts: list[Attribution], instant: float) -> list[Attribution]:
        """Attribute to a failure the part of an instant that it wastes."""
        failure = self.find_failure(instant)
        if failure is None:
            return parts
        lost = self._lost
        if self._always_times_out:  # a message to a paused host is an unexplained transfer, for which no round waits
            parts = [part._replace(cause="timeout") if part.cause == "transfers" else part for part in parts]
        elif all(part.cause in WAITS for part in parts):
            lost = 1.0
        saving = 1.0 if math.isinf(failure.end) else 0.5  # a permanent failure can be prevented, but not halved
        remainder = [part._replace(weight=part.weight * (1 - lost)) for part in parts]
        return [Attribution("failure", failure.host, weight=lost, saving=saving), *remainder]

    def compute_downtimes(self) -> dict[str, float]:
        """Return the fraction of the time for which each failed host is down."""
        fractions: dict[str, float] = {}
        for failure in self._failures:
            seconds = min(failure.end, self._end) - failure.time
            fractions[failure.host] = fractions.get(failure.host, 0.0) + seconds / self._end
        return fractions

    def _compute_drop(self, times: np.ndarray) -> float:
        """Return the fraction by which events are less frequent while a host is down; 0 if that is unknown."""
        if not 0 < self._downtime < self._end:
            return 0.0
        times = np.sort(times[times <= self._end])
        num_down = (times.searchsorted(self._ends) - times.searchsorted(self._starts)).sum()
        expected = (len(times) - num_down) * self._downtime / (self._end - self._downtime)
        return max(0.0, float(1 - num_down / expected)) if expected else 0.0
