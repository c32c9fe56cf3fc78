"""In-process compute backend for the simulator. Produces the same results as the compute service."""

from __future__ import annotations

import time
from collections.abc import Callable

import numpy as np

from testbed.api import ComputeError, Vector
from testbed.compute.shared_memory import Job
from testbed.compute.snapshot import Snapshot
from testbed.workload.objective import NonFiniteError, Objective
from testbed.workload.optimiser import Optimiser


class SampleCounter:
    """Number of samples processed by all workers of a run."""

    def __init__(self) -> None:
        self.samples = 0


class InlineBackend:
    """`ComputeBackend` that calls an objective shared by all nodes."""

    def __init__(
        self, objective: Objective, rank: int, counter: SampleCounter, sink: Callable[[Snapshot], None],
        timed: bool = True,
    ) -> None:  # fmt: skip
        self.initial, self.tensors = objective.initial, objective.tensors
        self.dataset_size = len(objective.parts[rank]) if rank >= 0 else 0
        self._objective, self._rank, self._counter, self._sink = objective, rank, counter, sink
        self._optimiser = Optimiser(objective.workload)
        self._result: tuple[Vector, float] | NonFiniteError | None = None
        self.cpu_time = 0.0
        self._timer = time.thread_time if timed else float  # reading the CPU clock is a system call

    def submit(self, job: Job, model: Vector, offset: int, batch_size: int, steps: int, reset: bool, lr: float) -> None:
        start = self._timer()
        try:
            if job in (Job.GRADIENT, Job.RAW_GRADIENT):
                compute = self._objective.gradient if job is Job.GRADIENT else self._objective.raw_gradient
                gradient, loss = compute(model, self._rank, offset, batch_size)
                self._result = gradient.copy(), loss
            else:
                if reset:
                    self._optimiser = Optimiser(self._objective.workload)
                global_batch = batch_size * len(self._objective.parts)
                lrs = self._objective.workload.get_lrs(steps, self._counter.samples, global_batch) or lr
                self._result = self._objective.train(model, self._rank, offset, steps, batch_size, self._optimiser, lrs)
        except NonFiniteError as error:
            self._result = error
        self.cpu_time = self._timer() - start

    async def wait(self, due: float | None = None) -> None:
        """Return immediately, since `submit` runs the job synchronously."""

    def collect(self) -> tuple[Vector, float]:
        assert self._result is not None
        if isinstance(self._result, NonFiniteError):
            raise ComputeError(f"computation failed: {self._result}") from self._result
        return self._result

    @property
    def num_processed(self) -> int:
        return self._counter.samples

    def add_samples(self, samples: int) -> None:
        self._counter.samples += samples

    def submit_snapshot(self, node: str, time: float, version: int, model: Vector, samples: int | None = None) -> None:
        if not np.isfinite(model).all():
            error = NonFiniteError("the model contains values that are not finite")
            raise ComputeError(str(error)) from error
        self._sink(Snapshot(node, time, version, self.num_processed if samples is None else samples, model.copy()))

    def set_replica(self, node: str, time: float, version: int, model: Vector) -> None:
        self._sink(Snapshot(node, time, version, self._counter.samples, model.copy(), replica=True))
