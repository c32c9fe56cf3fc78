"""The models that a node submits for evaluation."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import numpy as np

from testbed.api import ComputeError, Vector
from testbed.api.datatypes import Average
from testbed.api.tensors import require_vector
from testbed.compute.backend import ComputeBackend
from testbed.node.average_model import AverageModel
from testbed.node.placement import NodePlacement, Participants
from testbed.record.tables import MEAN
from testbed.spec.horizon import AVERAGE
from testbed.spec.run import RunSpec


class _Version(NamedTuple):
    """A server's model that awaits evaluation."""

    time: float
    version: int
    model: Vector
    samples: int
    get_average: Callable[[], Vector] | None


class Snapshots:
    """A node's checkpoint and its schedule of evaluations. They outlive a crash, so they do not refer to the node.

    A worker's model replaces its replica, which the evaluator reads at its own times. A server's model is submitted
    once per evaluation interval, and also if an outage delayed its successor.
    """

    def __init__(self, run: RunSpec, placement: NodePlacement, nodes: Participants, backend: ComputeBackend) -> None:
        self.checkpoint: tuple[Vector, int] | None = None
        """A server's last model and its version, if training can resume from them."""
        self._run = run
        self._name = placement.name
        self._is_worker = placement.role == "worker"
        self._participants = nodes
        self._backend = backend
        self._outages = [] if self._is_worker else run.list_outage_periods()
        self._next_time = 0.0
        self._pending: _Version | None = None
        self._average: AverageModel | None = None  # set once the algorithm supplies an average that is scored

    def check_model(self, model: Vector, call: str = "node.snapshot") -> None:
        """Raise `ComputeError` unless a vector has the shape and the type of the model."""
        require_vector(model, call)
        expected = self._backend.initial
        if model.shape != expected.shape or model.dtype != expected.dtype:
            actual = f"{model.dtype}{list(model.shape)}"
            raise ComputeError(f"{self._name}: invalid model: expected float32[{len(expected)}], got {actual}")

    def _check_submitted(self, model: Vector) -> None:
        if not self._run.algorithm.traits.uses_torch:  # a loop's models are checked when they are converted
            self.check_model(model)

    def add(
        self, model: Vector, version: int, average: Average | None, now: float, on_divergence: Callable[[float], None]
    ) -> None:
        """Record the arguments of `Node.snapshot`. `on_divergence` gets the time of an average that is not finite."""
        self._backend.report_round(version)
        if self._is_worker and version:
            self._backend.set_replica(self._name, now, version, model)
            return
        is_due = now >= self._next_time
        if is_due and self._pending is not None and self._waited_for_outage(self._pending.time, now):
            self.flush(on_divergence)
        model = model.copy()
        if average is not None and self._average is None and self._run.horizon.score == AVERAGE:
            self._average = AverageModel(self._run, self._participants, self._check_submitted)
        get_average = None
        if self._average is not None and version:
            get_average = self._average.update(average, model, now)

        if is_due or version:
            self._pending = _Version(now, version, model, self._backend.num_processed, get_average)
        if is_due:
            interval = self._run.horizon.get_interval(now)
            self._next_time = (now // interval + 1) * interval
            self.flush(on_divergence)

    def _waited_for_outage(self, since: float, now: float) -> bool:
        """Return whether an outage ended during a model's wait, or overlaps a wait of more than one interval."""
        is_long = now - since > self._run.horizon.get_interval(since)
        return any(is_long or end <= now for start, end in self._outages if start < now and since < end)

    def flush(self, on_divergence: Callable[[float], None]) -> None:
        """Submit the pending model, if any. Beside an average, it is recorded like a replica, with its distance."""
        item = self._pending
        if item is None:
            return
        self._pending = None
        submit = partial(self._backend.submit_snapshot, time=item.time, version=item.version, samples=item.samples)
        if item.get_average is None:
            submit(self._name, model=item.model)
            return
        average = item.get_average()
        if not np.isfinite(average).all():
            on_divergence(item.time)
            return
        if not self._run.workload.validation:  # a tuning trial needs only the score that counts
            distance = np.linalg.norm((item.model.astype(np.float64) - average)[: len(self._backend.initial)])
            submit(self._name, model=item.model, distance=float(distance))
        submit(MEAN, model=average)
