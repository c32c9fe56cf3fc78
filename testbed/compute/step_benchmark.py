"""How long a mini-batch really takes on this machine, for `compute.step` in an experiment file.

Only the time in which the thread had a processor counts: a step waits for nothing else, and other users of the machine
would distort it.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from multiprocessing import get_context
from typing import TYPE_CHECKING

import numpy as np

from testbed.compute.determinism import pin_arithmetic
from testbed.spec.run import Workload
from testbed.spec.sections.profiles import short

if TYPE_CHECKING:
    from testbed.workload.objective import Objective

WARM_UP = 0.5
"""seconds that do not count: memory is touched, kernels are chosen, the processor speeds up."""
MIN_STEPS = 5
"""steps that are measured, however long they take."""
MIN_SHARE = 0.9
"""of the time in which the thread must have had a processor; below it the machine was busy."""


@dataclass(frozen=True)
class MeasuredStep:
    """Seconds for the gradient of one mini-batch on one thread."""

    median: float
    low: float
    """a twentieth of the steps took less."""
    high: float
    """a twentieth took more."""
    steps: int
    share: float
    """of the time in which the thread had a processor."""

    def report(self, model: str, data: str, batch: int) -> list[str]:
        """Return what was measured, a warning if it is doubtful, and the line for an experiment file."""
        lines = [
            f"{model} on {data}, batch {batch}: {short(self.median)} a step on one thread of this machine "
            f"(median of {self.steps}; nine in ten took {short(self.low)} to {short(self.high)})"
        ]
        if self.share < MIN_SHARE:
            lines.append("The machine was busy, which slows caches and memory too; measure again when it is idle.")
        return [*lines, f"compute: {{step: {short(self.median)}}}"]


def measure_steps(model: str, data: str, batches: Sequence[int], seconds: float = 3.0) -> dict[int, MeasuredStep]:
    """Compute gradients of each batch size for so many seconds, after a warm-up. KeyError for an unknown name.

    In a process of its own, as torch and numpy read how to compute only when they are imported.
    """
    pin_arithmetic()  # as in runs, which may be slower
    with ProcessPoolExecutor(1, get_context("spawn")) as fresh:
        return fresh.submit(_measure_steps, model, data, batches, seconds).result()


def _measure_steps(model: str, data: str, batches: Sequence[int], seconds: float) -> dict[int, MeasuredStep]:
    from testbed.workload.objective import Objective

    objective = Objective(Workload(data, model, batches[0], lr=0.1), workers=1, seed=1)
    return {batch: _measured(objective, batch, seconds) for batch in batches}


def _measured(objective: Objective, batch: int, seconds: float) -> MeasuredStep:
    begun = time.perf_counter()
    number = 0
    while number == 0 or time.perf_counter() - begun < WARM_UP:
        objective.gradient(objective.initial, 0, number * batch, batch)
        number += 1
    times: list[float] = []
    begun, worked = time.perf_counter(), time.thread_time()
    while len(times) < MIN_STEPS or time.perf_counter() - begun < seconds:
        before = time.thread_time()
        objective.gradient(objective.initial, 0, (number + len(times)) * batch, batch)
        times.append(time.thread_time() - before)
    share = (time.thread_time() - worked) / (time.perf_counter() - begun)
    low, median, high = (float(value) for value in np.quantile(times, (0.05, 0.5, 0.95)))
    return MeasuredStep(median, low, high, len(times), min(1.0, share))
