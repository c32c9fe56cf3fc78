"""Timing of real steps and evaluations in a child process, for the estimates of `--dry-run`."""

import io
import os
import resource
import sys
import time
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

lazy import torch

from testbed.compute.determinism import enable_determinism
from testbed.compute.device import check_torch_device
from testbed.compute.snapshot import EVAL_CHUNK_SIZE
from testbed.compute.threads import use_threads
from testbed.errors import UserError
from testbed.spec.run import RunSpec
from testbed.system.breakpoints import skip_breakpoints
from testbed.usercode.confinement.execution import call_confined
from testbed.usercode.workload_calls import call_with_timeout
from testbed.usercode.workload_process import stop_child
from testbed.workload.datasets.registry import get_dataset_info, list_workload_code
from testbed.workload.objective import BN_SAMPLES, Objective
from testbed.workload.torch_optim.handle import make_optimiser

MIN_DURATION = 0.25
"""Seconds from which a measurement is long enough."""
TIMING_TIMEOUT = 120.0
"""Seconds for timing all workloads of an experiment."""
MAX_STEPS = 64
MIN_TEST_SAMPLES = 32


@dataclass(frozen=True)
class GpuUsage:
    """Memory of a process that has trained and evaluated a model on a GPU, in bytes."""

    tensors: int
    """Peak of the memory that PyTorch has taken from the GPU."""
    available: int
    """Memory of the GPU that is free or that PyTorch has taken."""
    host: int
    """Peak of the process's resident memory."""


@dataclass(frozen=True)
class WorkloadTiming:
    """Seconds on this machine."""

    setup: float
    """Loading the data, building the model and warming it up."""
    step: float
    """Reading a mini-batch, computing its gradient and updating the model."""
    evaluation: float
    """Evaluating one model on the whole test set, and on the training sample if that is scored."""
    calibration: float
    """Recomputing one model's batch norm statistics."""
    gpu: GpuUsage | None = None


def identify_workload(run: RunSpec) -> str:
    """Return a key that omits the settings that sweeps and searches vary with little effect on the time of a step."""
    workload = replace(run.workload, lr=0.0, momentum=0.0, weight_decay=0.0, partition="iid", flip_labels=0)
    workload = replace(workload, lr_drops=(), lr_warm_up=0, lr_cosine=None)
    workload = replace(workload, lr_drop_fractions=(), lr_warm_up_fraction=0.0, lr_cosine_fraction=0.0, limits=None)
    workload = replace(workload, payload=None, payload_shapes=None, scale=1.0)
    return repr((workload, run.torch))


def time_workload(run: RunSpec, timeout: float) -> WorkloadTiming:
    """Time a run's workload with its device, threads and arithmetic. What the user's code prints is discarded.

    Raises:
        UserError: If the workload fails, ends its process or exceeds the timeout.
    """
    environment = dict(os.environ)
    stop_child()  # NumPy and PyTorch read their settings only once
    try:
        enable_determinism(run.torch.arithmetic)
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            measure = partial(call_confined, _try_timing, run)  # a model may save checkpoints as it trains
            return call_with_timeout(list_workload_code(run.workload), measure, timeout)
    finally:
        stop_child()
        os.environ.clear()
        os.environ.update(environment)


@skip_breakpoints()
def _try_timing(run: RunSpec) -> WorkloadTiming:
    sys.stdin = io.StringIO()  # prompts are not displayed
    try:
        return _measure(run)
    except UserError:
        raise
    except (Exception, SystemExit) as error:
        raise UserError(f"{type(error).__name__}: {error}") from None


def _measure(run: RunSpec) -> WorkloadTiming:
    if problem := get_dataset_info(run.workload.data).check() or check_torch_device(run.torch.device):
        raise UserError(problem)
    start = _read_clock()
    objective = Objective.from_run(run)
    model = objective.initial
    optimiser = make_optimiser(run.workload, objective.tensors)
    size = len(objective.data.test_labels)

    def train(steps: int) -> None:
        offset = steps * run.workload.batch_size  # each call reads new samples
        objective.train(model, 0, offset, steps, optimiser=optimiser, lr=0.0)  # which cannot diverge

    with use_threads(objective.threads):
        objective.train(model, 0, 0, 1, optimiser=optimiser, lr=0.0)
        statistics = objective.recalibrate(model, MIN_TEST_SAMPLES)
        evaluate = partial(objective.evaluate, model, 0, statistics=statistics)
        evaluate(min(size, MIN_TEST_SAMPLES))
        setup = _read_clock() - start
        step = _time_per_item(train, 1, MAX_STEPS)
        evaluation = size * _time_per_item(evaluate, MIN_TEST_SAMPLES, min(size, EVAL_CHUNK_SIZE))
        if run.workload.training_metrics:
            evaluation *= 1 + len(objective.training_sample.data.test_labels) / size
        calibration = BN_SAMPLES * _time_per_item(partial(objective.recalibrate, model), BN_SAMPLES // 10, BN_SAMPLES)
        if run.torch.device == "cpu":
            return WorkloadTiming(setup, step, evaluation, calibration)
        evaluate(min(size, EVAL_CHUNK_SIZE))  # the timing may have stopped at a smaller batch
    return WorkloadTiming(setup, step, evaluation, calibration, _read_gpu_usage())


def _read_gpu_usage() -> GpuUsage:
    free, _ = torch.cuda.mem_get_info()
    host = 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return GpuUsage(torch.cuda.max_memory_reserved(), free + torch.cuda.memory_reserved(), host)


def _time_per_item(process: Callable[[int], object], count: int, limit: int) -> float:
    """Return the seconds per item. Their number doubles from `count` until a call takes long enough."""
    while True:
        count = min(count, limit)
        seconds = _time_call(partial(process, count))
        if seconds >= MIN_DURATION or count == limit:
            # The first call with a new size may compile the model or allocate memory.
            return min(seconds, _time_call(partial(process, count))) / count
        count *= 2


def _time_call(function: Callable[[], object]) -> float:
    start = _read_clock()
    function()
    return max(0.0, _read_clock() - start)


def _read_clock() -> float:
    """Return the time without this thread's waits for a core. Unlike CPU time, it includes waits for disks and GPUs."""
    waited = 0.0
    with suppress(OSError):  # only Linux reports it
        waited = int(Path("/proc/thread-self/schedstat").read_text().split()[1]) / 1e9
    return time.perf_counter() - waited
