"""The models of workers that each keep one of their own, evaluated together at one moment.

Without a server no single node holds the model. Such a run is scored by the mean of all replicas (the consensus model)
or by the mean of their scores, as `horizon.score` says.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np
import numpy.typing as npt

from testbed.api import Vector
from testbed.compute.snapshot import Evaluation, Snapshot, evaluate
from testbed.record.tables import MEAN
from testbed.spec.run import RunSpec
from testbed.workload.objective import NotFinite, Objective


@dataclass(frozen=True)
class Replicas:
    """The model of every living worker that has submitted one, at one moment."""

    time: float
    """seconds since training began."""
    samples: int
    """processed by all workers until then."""
    nodes: tuple[str, ...]
    versions: tuple[int, ...]
    models: npt.NDArray[np.float32]
    """one row per node."""
    each: bool
    """whether each is also evaluated by itself, which costs as much again for each."""

    def __post_init__(self) -> None:
        for node, model in zip(self.nodes, self.models, strict=True):
            if not np.isfinite(model).all():
                raise NotFinite(f"the model of {node} holds numbers that are not finite")


def evaluate_together(objective: Objective, replicas: Replicas) -> Iterator[Evaluation | None]:
    """Yield a row for the mean of all replicas, then one for each if requested; None between slices.

    `distance` is a replica's Euclidean distance from the mean, and for the mean the root mean square of these: the
    consensus distance. Replicas that are equal to the last bit are evaluated once. A single one, where one worker
    submits the model that all hold, is a row without a distance.
    """
    if len(replicas.nodes) == 1:
        (node,), (version,) = replicas.nodes, replicas.versions
        yield from evaluate(objective, Snapshot(node, replicas.time, version, replicas.samples, replicas.models[0]))
        return
    mean = replicas.models.mean(axis=0, dtype=np.float64)
    distances = [float(np.linalg.norm(model - mean)) for model in replicas.models]
    apart = float(np.sqrt(np.mean(np.square(distances))))
    shown: list[tuple[str, int, Vector, float]] = [(MEAN, max(replicas.versions), mean.astype(np.float32), apart)]
    if replicas.each:
        shown += zip(replicas.nodes, replicas.versions, replicas.models, distances, strict=True)
    known: dict[bytes, Evaluation] = {}
    for node, version, model, distance in shown:
        row = known.get(model.tobytes())
        if row is None:
            snapshot = Snapshot(node, replicas.time, version, replicas.samples, model)
            for row in evaluate(objective, snapshot):
                if row is None:
                    yield None
            assert row is not None
            known[model.tobytes()] = row
        yield replace(row, node=node, version=version, distance=distance)


def evaluate_shown(objective: Objective, shown: Snapshot | Replicas) -> Iterator[Evaluation | None]:
    """Yield the rows of a snapshot or of replicas; None between slices."""
    return evaluate_together(objective, shown) if isinstance(shown, Replicas) else evaluate(objective, shown)


class LatestReplicas:
    """The latest replica of every worker, where all are in one process."""

    def __init__(self, run: RunSpec) -> None:
        self._run = run
        self._newest: dict[str, Snapshot] = {}

    def add(self, snapshot: Snapshot) -> None:
        """Set the worker's replica."""
        self._newest[snapshot.node] = snapshot

    def at(self, time: float, samples: int, final: bool = False) -> Replicas | None:
        """Return the replicas of all workers that are alive at that time, in rank order; None if there are none.

        `final` replicas are always evaluated one by one too.
        """
        dead = self._run.failed_hosts(time)
        living = [worker for worker in self._run.network.workers if worker in self._newest and worker not in dead]
        shown = [self._newest[worker] for worker in living]
        if not shown:
            return None
        names, versions = tuple(one.node for one in shown), tuple(one.version for one in shown)
        models = np.stack([one.model for one in shown])
        each = self._run.evaluates_each_worker(self._run.horizon.time if final else time)
        return Replicas(time, samples, names, versions, models, each)
