"""Workers that may run ahead of each other, but not far."""

from __future__ import annotations

from collections.abc import Sequence


class Clocks:
    """Counts the steps of workers, and holds back those that are too far ahead of the slowest."""

    def __init__(self, workers: Sequence[str], bound: int) -> None:
        """A worker that has taken `bound` steps more than the slowest may begin another one; all wait to begin."""
        self.steps = dict.fromkeys(workers, 0)
        """that each worker has taken."""
        self._bound, self._waiting, self._allowed = bound, list(workers), dict[str, int]()

    @property
    def slowest(self) -> int:
        """Steps of the slowest worker."""
        return min(self.steps.values(), default=0)

    @property
    def gap(self) -> int:
        """Steps between the fastest worker and the slowest."""
        return max(self.steps.values(), default=0) - self.slowest

    def tick(self, worker: str) -> None:
        """Count a step; from now on the worker waits for the next one."""
        self.steps[worker] += 1
        self._waiting.append(worker)

    def allow(self, worker: str, steps: int) -> None:
        """Let a worker take so many steps from where it is, whatever the bound says."""
        self._allowed[worker] = self.steps[worker] + steps - 1

    def last(self, worker: str) -> int:
        """Return the last step, counted from 0, that a worker may begin before another one is counted."""
        return max(self.slowest + self._bound, self._allowed.get(worker, 0))

    def ready(self) -> list[str]:
        """Return who waits and may begin, in the order in which they came; they wait no longer."""
        bound = self.slowest + self._bound
        ready = [one for one in self._waiting if self.steps[one] <= max(bound, self._allowed.get(one, 0))]
        self._waiting = [one for one in self._waiting if one not in ready] if len(ready) < len(self._waiting) else []
        return ready
