"""The learning rate at a position in a run, and the positions of a job's steps.

A PyTorch scheduler adds a further factor; see `testbed.workload.torch_optim.scheduler`.
"""

import math
from typing import NamedTuple

from testbed.spec.run import Workload

_TOLERANCE = 1e-9
"""Amount by which a fraction of the horizon may miss a drop through rounding."""


class Position(NamedTuple):
    """The progress of a run before a step."""

    samples: int
    """Samples of all workers."""
    elapsed: float = 0.0
    """Largest fraction reached of the horizon's other limits."""


class Span(NamedTuple):
    """The part of a run that a job covers."""

    start: int
    """Samples of all workers before the job."""
    end: int = 0
    """Samples of all workers after it, or 0 if each of its steps stands for one step of every worker."""
    elapsed: float = 0.0
    """`Position.elapsed` at its start."""
    time: float = 0.0
    """Fraction of the time limit at its start."""
    time_per_step: float = 0.0

    def list_positions(self, steps: int, global_batch_size: int) -> list[Position]:
        """Return the position of each step."""
        stride = (self.end - self.start) / steps if self.end else global_batch_size
        return [
            Position(self.start + round(step * stride), max(self.elapsed, self.time + step * self.time_per_step))
            for step in range(steps)
        ]


def compute_lr(workload: Workload, position: Position) -> float:
    """Return the learning rate that the workload's own keys give at a position."""
    samples, progress = position
    if workload.limits and workload.limits.samples:
        progress = max(progress, samples / workload.limits.samples)

    factors = [factor for milestone, factor in workload.lr_drops if samples >= milestone]
    factors += [factor for fraction, factor in workload.lr_drop_fractions if progress >= fraction - _TOLERANCE]
    rate = math.prod(factors, start=workload.lr)
    for done, length in ((samples, workload.lr_warm_up), (progress, workload.lr_warm_up_fraction)):
        if done < length:
            rate *= 0.1 + 0.9 * done / length
    for done, length in ((samples, workload.lr_cosine or 0), (progress, workload.lr_cosine_fraction)):
        if length:
            rate *= 0.01 + 0.99 * (1 + math.cos(math.pi * min(1.0, done / length))) / 2
    return rate
