"""Joint evaluation of the workers' model replicas.

Decentralised algorithms have no global model. Depending on `horizon.score`, a run is scored by the mean of the replicas
(the consensus model) or by the mean of their scores.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np
import numpy.typing as npt

from testbed.api import Vector
from testbed.compute.snapshot import Evaluation, Snapshot, evaluate, evaluate_all
from testbed.record.tables import MEAN
from testbed.spec.run import RunSpec
from testbed.workload.objective import NonFiniteError, Objective


@dataclass(frozen=True)
class Replicas:
    """Simultaneous snapshot of the models submitted by live workers."""

    time: float
    """Seconds since the start of training."""
    samples: int
    """Number of samples processed by all workers."""
    nodes: tuple[str, ...]
    versions: tuple[int, ...]
    models: npt.NDArray[np.float32]
    """Parameters, with one row per node."""
    per_worker: bool
    """Whether to evaluate each replica as well as the mean, at the cost of one evaluation per replica."""
    is_varying: bool = False
    """Whether failures change the set of replicas during the run, so that even a single one is reported as the mean."""

    def __post_init__(self) -> None:
        for node, model in zip(self.nodes, self.models, strict=True):
            if not np.isfinite(model).all():
                raise NonFiniteError(f"the model of {node} contains values that are not finite")


def evaluate_replicas(objective: Objective, replicas: Replicas) -> Iterator[Evaluation | None]:
    """Evaluate the mean model and, if requested, each replica. Yield None between chunks.

    For a replica, `distance` is the Euclidean distance from the mean model. For the mean model, it is the RMS replica
    distance (the consensus distance). Bitwise identical replicas are evaluated once. If only one worker submits a
    model, the result is a single evaluation without a distance.
    """
    if len(replicas.nodes) == 1 and not replicas.is_varying:
        (node,), (version,) = replicas.nodes, replicas.versions
        yield from evaluate(objective, Snapshot(node, replicas.time, version, replicas.samples, replicas.models[0]))
        return
    mean = replicas.models.mean(axis=0, dtype=np.float64)
    distances = [float(np.linalg.norm(model - mean)) for model in replicas.models]
    rms = float(np.sqrt(np.mean(np.square(distances))))
    entries: list[tuple[str, int, Vector, float]] = [(MEAN, max(replicas.versions), mean.astype(np.float32), rms)]
    if replicas.per_worker:
        entries += zip(replicas.nodes, replicas.versions, replicas.models, distances, strict=True)
    distinct = {model.tobytes(): model for _, _, model, _ in entries}
    snapshots = [Snapshot(MEAN, replicas.time, 0, replicas.samples, model) for model in distinct.values()]
    rows = []
    for row in evaluate_all(objective, snapshots):
        if row is None:
            yield None
        else:
            rows.append(row)
    results = dict(zip(distinct, rows, strict=True))
    for node, version, model, distance in entries:
        yield replace(results[model.tobytes()], node=node, version=version, distance=distance)


def evaluate_submission(objective: Objective, item: Snapshot | Replicas) -> Iterator[Evaluation | None]:
    """Evaluate a snapshot or a set of replicas, yielding None between chunks."""
    return evaluate_replicas(objective, item) if isinstance(item, Replicas) else evaluate(objective, item)


class LatestReplicas:
    """In-process store of each worker's latest replica."""

    def __init__(self, run: RunSpec) -> None:
        self._run = run
        self._latest: dict[str, Snapshot] = {}

    def add(self, snapshot: Snapshot) -> None:
        """Set the worker's replica."""
        self._latest[snapshot.node] = snapshot

    def capture(self, time: float, samples: int, final: bool = False) -> Replicas | None:
        """Return the replicas of the workers alive at `time` in rank order, or None if there are none.

        A replica from before an outage is omitted. If `final` is true, the replicas are marked for individual
        evaluation.
        """
        latest = (self._latest[name] for name in self._run.network.workers if name in self._latest)
        snapshots = [item for item in latest if not self._run.has_outage(item.node, item.time, time)]
        if not snapshots:
            return None
        names, versions = tuple(item.node for item in snapshots), tuple(item.version for item in snapshots)
        models = np.stack([item.model for item in snapshots])
        per_worker = self._run.evaluates_each_worker(self._run.horizon.time if final else time)
        return Replicas(time, samples, names, versions, models, per_worker, bool(self._run.failures))
