"""Computing in the same process, for the simulated network: the same objective and the same numbers."""

from __future__ import annotations

import time
from collections.abc import Callable

import numpy as np

from testbed.api import ComputeFailed, Vector
from testbed.compute.shared_memory import Job
from testbed.compute.snapshot import Snapshot
from testbed.workload.objective import NotFinite, Objective
from testbed.workload.optimiser import Optimiser


class Counter:
    """Samples processed by all workers of a run."""

    def __init__(self) -> None:
        self.samples = 0


class InlineComputer:
    """`testbed.compute.backend.Computer` on an objective that all nodes share."""

    def __init__(self, objective: Objective, rank: int, counter: Counter, keep: Callable[[Snapshot], None]) -> None:
        self.initial, self.tensors = objective.initial, objective.tensors
        self.samples = len(objective.parts[rank]) if rank >= 0 else 0
        self._objective, self._rank, self._counter, self._keep = objective, rank, counter, keep
        self._optimiser = Optimiser(objective.workload)
        self._made: tuple[Vector, float] | NotFinite | None = None
        self.cost = 0.0

    def begin(self, kind: Job, model: Vector, first: int, batch: int, steps: int, reset: bool, lr: float) -> None:
        begun = time.thread_time()
        try:
            if kind in (Job.GRADIENT, Job.RAW_GRADIENT):
                compute = self._objective.gradient if kind is Job.GRADIENT else self._objective.raw_gradient
                gradient, loss = compute(model, self._rank, first, batch)
                self._made = gradient.copy(), loss
            else:
                if reset:
                    self._optimiser = Optimiser(self._objective.workload)
                together = batch * len(self._objective.parts)
                rates = self._objective.workload.scheduled_lrs(steps, self._counter.samples, together)
                self._made = self._objective.train(model, self._rank, first, steps, batch, self._optimiser, rates or lr)
        except NotFinite as error:
            self._made = error
        self.cost = time.thread_time() - begun

    async def done(self, due: float | None = None) -> None:
        """Return at once: `begin` has done the job."""

    def collect(self) -> tuple[Vector, float]:
        assert self._made is not None
        if isinstance(self._made, NotFinite):
            raise ComputeFailed(f"computing failed: {self._made}")
        return self._made

    @property
    def processed(self) -> int:
        return self._counter.samples

    def count(self, samples: int) -> None:
        self._counter.samples += samples

    def submit_snapshot(self, node: str, time: float, version: int, model: Vector, samples: int | None = None) -> None:
        if not np.isfinite(model).all():
            raise ComputeFailed("the model holds numbers that are not finite")
        self._keep(Snapshot(node, time, version, self.processed if samples is None else samples, model.copy()))

    def set_replica(self, node: str, time: float, version: int, model: Vector) -> None:
        self._keep(Snapshot(node, time, version, self._counter.samples, model.copy(), replica=True))
