"""Logical clocks for bounded staleness."""

from collections.abc import Sequence


class Clocks:
    """Per-worker step counters that enforce a staleness bound, as in stale synchronous parallel (SSP) training.

    Args:
        workers: Worker names. All workers are initially waiting.
        bound: Maximum lead over the slowest worker, in steps, at which a worker may start another step.
    """

    def __init__(self, workers: Sequence[str], bound: int) -> None:
        self.steps = dict.fromkeys(workers, 0)
        """Number of steps completed by each worker."""
        self._bound, self._waiting, self._step_limits = bound, list(workers), dict[str, int]()

    @property
    def slowest(self) -> int:
        """Step count of the slowest worker."""
        return min(self.steps.values(), default=0)

    @property
    def gap(self) -> int:
        """Difference in step count between the fastest and the slowest worker."""
        return max(self.steps.values(), default=0) - self.slowest

    def tick(self, worker: str) -> None:
        """Record a completed step and mark the worker as waiting.

        Args:
            worker: Worker name.
        """
        self.steps[worker] += 1
        self._waiting.append(worker)

    def allow(self, worker: str, steps: int) -> None:
        """Allow a worker to take further steps regardless of the bound.

        Args:
            worker: Worker name.
            steps: Number of steps beyond its current count.
        """
        self._step_limits[worker] = self.steps[worker] + steps - 1

    def last(self, worker: str) -> int:
        """Compute a worker's current step limit.

        Args:
            worker: Worker name.

        Returns:
            The zero-based index of the last step that the worker may start.
        """
        return max(self.slowest + self._bound, self._step_limits.get(worker, 0))

    def ready(self) -> list[str]:
        """Release the waiting workers that may start another step.

        Returns:
            Worker names in FIFO order.
        """
        bound = self.slowest + self._bound
        ready = [w for w in self._waiting if self.steps[w] <= max(bound, self._step_limits.get(w, 0))]
        self._waiting = [w for w in self._waiting if w not in ready] if len(ready) < len(self._waiting) else []
        return ready
