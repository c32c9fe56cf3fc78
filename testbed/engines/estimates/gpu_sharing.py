"""The number of simulated runs that share the GPUs, judged from the memory of a measured step."""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress

from testbed.compute.device import list_gpus
from testbed.engines.estimates.memory import count_model_copies, estimate_sim_messages, select_sim_sizes
from testbed.engines.estimates.workload_timing import (
    TIMING_TIMEOUT,
    GpuUsage,
    WorkloadTiming,
    identify_workload,
    time_workload,
)
from testbed.errors import UserError
from testbed.spec.run import RunSpec
from testbed.system.resources import count_cpus, estimate_free_memory
from testbed.workload.backends.base import can_keep_vectors_on_device
from testbed.workload.layout import get_model_bytes

CONTEXT_BYTES = 1_000_000_000
"""GPU memory allowed for a process's CUDA context and kernels, which PyTorch does not count."""

type Timer = Callable[[RunSpec], WorkloadTiming | None]
"""Function that returns the measurements of a run's workload, or None if there are none."""

_timings: dict[str, WorkloadTiming] = {}
"""Measurements by workload. Tuning executes many batches of the same one."""


def make_timer() -> Timer:
    """Return a function that measures workloads until they have taken `TIMING_TIMEOUT` together."""
    deadline = time.monotonic() + TIMING_TIMEOUT

    def measure(run: RunSpec) -> WorkloadTiming | None:
        key = identify_workload(run)
        if key not in _timings and (remaining := deadline - time.monotonic()) > 0:
            with suppress(UserError, OSError):  # the run itself reports what is wrong with its workload
                _timings[key] = time_workload(run, remaining)
        return _timings.get(key)

    return measure


def count_gpu_slots(runs: Sequence[RunSpec], timer: Timer) -> int:
    """Return how many of these runs to execute at once. If one cannot be measured, each gets a GPU to itself."""
    if runs[0].torch.processes:
        return runs[0].torch.processes
    num_gpus = max(1, len(list_gpus(runs[0].torch.device)))
    count = count_cpus()
    for run in select_sim_sizes(runs):
        timing = timer(run)
        if timing is None or timing.gpu is None:
            return min(count, num_gpus)
        count = min(count, _count_fitting(run, timing.gpu, num_gpus))
    return count


def _count_fitting(run: RunSpec, usage: GpuUsage, num_gpus: int) -> int:
    """Return how many copies of a run fit in the memory of the GPUs and in that of the host."""
    gpu_bytes = CONTEXT_BYTES + usage.tensors
    host_bytes = usage.host + estimate_sim_messages(run)
    vector_bytes = count_model_copies(run) * get_model_bytes(run.workload.model, run.workload.data)
    if can_keep_vectors_on_device(run):
        gpu_bytes += vector_bytes
    else:
        host_bytes += vector_bytes
    per_gpu = max(1, usage.available // gpu_bytes)
    return max(1, min(num_gpus * per_gpu, estimate_free_memory() // host_bytes))
