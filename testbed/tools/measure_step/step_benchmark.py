"""Benchmark of the time per mini-batch, for setting `compute.step`.

Steps are CPU-bound, so they are measured in thread CPU time to exclude interference from other processes.
"""

import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from multiprocessing import get_context

import numpy as np

from testbed.compute.determinism import enable_determinism
from testbed.spec.run import Workload
from testbed.spec.sections.profiles import format_step_time
from testbed.usercode.workload_calls import call_workload_code
lazy from testbed.workload.objective import Objective

WARMUP_SECONDS = 0.5
"""Warm-up time, which absorbs page faults, kernel selection and CPU frequency scaling."""
MIN_STEPS = 5
"""Minimum number of timed steps."""
MIN_UTILISATION = 0.9
"""CPU utilisation below which the machine is considered busy."""


@dataclass(frozen=True)
class StepTiming:
    """Single-threaded gradient time per mini-batch, in seconds."""

    median: float
    p5: float
    """5th percentile."""
    p95: float
    """95th percentile."""
    steps: int
    utilisation: float
    """Ratio of CPU time to wall-clock time."""

    def format_report(self, model: str, dataset: str, batch_size: int) -> list[str]:
        """Return a summary line, a warning if the machine was busy, and a line for an experiment file."""
        lines = [
            f"{model} on {dataset}, batch {batch_size}: {format_step_time(self.median)} per step on one CPU thread "
            f"(median of {self.steps}; 90% between {format_step_time(self.p5)} and {format_step_time(self.p95)})"
        ]
        if self.utilisation < MIN_UTILISATION:
            lines.append("The machine was busy, so cache and memory contention may inflate this; rerun when idle.")
        return [*lines, f"compute: {{step: {format_step_time(self.median)}}}"]


def measure_steps(
    model: str, dataset: str, sizes: Sequence[int], duration: float = 3.0, training_step: str = ""
) -> dict[int, StepTiming]:
    """Time gradients for `duration` seconds per batch size, after a warm-up.

    The benchmark runs in a new process because PyTorch and NumPy read their settings only at import.

    Raises:
        KeyError: If the model or dataset is unknown.
    """
    workload = Workload(dataset, model, sizes[0], lr=0.1, training_step=training_step)
    return call_workload_code([model, dataset, training_step], _measure_in_new_process, workload, sizes, duration)


def _measure_in_new_process(workload: Workload, sizes: Sequence[int], duration: float) -> dict[int, StepTiming]:
    enable_determinism()  # match the settings of a run, which may be slower than the defaults
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return pool.submit(_measure_steps, workload, sizes, duration).result()


def _measure_steps(workload: Workload, sizes: Sequence[int], duration: float) -> dict[int, StepTiming]:
    objective = Objective(workload, workers=1, seed=1)
    return {batch_size: _time_batch(objective, batch_size, duration) for batch_size in sizes}


def _time_batch(objective: Objective, batch_size: int, duration: float) -> StepTiming:
    start, warmup_steps = time.perf_counter(), 0
    while warmup_steps == 0 or time.perf_counter() - start < WARMUP_SECONDS:
        objective.gradient(objective.initial, 0, warmup_steps * batch_size, batch_size)
        warmup_steps += 1
    times: list[float] = []
    start, cpu_start = time.perf_counter(), time.thread_time()
    while len(times) < MIN_STEPS or time.perf_counter() - start < duration:
        step_start = time.thread_time()
        objective.gradient(objective.initial, 0, (warmup_steps + len(times)) * batch_size, batch_size)
        times.append(time.thread_time() - step_start)
    utilisation = (time.thread_time() - cpu_start) / (time.perf_counter() - start)
    p5, median, p95 = (float(value) for value in np.quantile(times, (0.05, 0.5, 0.95)))
    return StepTiming(median, p5, p95, len(times), min(1.0, utilisation))
