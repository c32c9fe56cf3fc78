"""Evaluation of the models that a simulated run submits."""

from __future__ import annotations

import math
from dataclasses import asdict

from testbed.compute.final_model import FinalModel
from testbed.compute.replicas import LatestReplicas, Replicas, evaluate_submission
from testbed.compute.snapshot import Snapshot
from testbed.record.evaluations import Evaluations
from testbed.spec.run import RunSpec
from testbed.workload.objective import Objective


class Evaluator:
    """Evaluates a server's snapshots on arrival, and the workers' latest replicas on request."""

    def __init__(self, run: RunSpec, objective: Objective, final_model: FinalModel) -> None:
        self.evaluations = Evaluations(run)
        self._objective, self._final_model = objective, final_model
        self._latest = LatestReplicas(run)
        self._last_capture: Replicas | None = None

    def add_snapshot(self, snapshot: Snapshot) -> None:
        """Evaluate a snapshot, or keep it for `evaluate_replicas` if it is a replica."""
        if snapshot.replica:
            self._latest.add(snapshot)
        else:
            self._evaluate(snapshot)

    def evaluate_replicas(self, now: float, samples: int) -> None:
        """Evaluate the latest replicas, if there are any."""
        self._last_capture = self._latest.capture(now, samples)
        if self._last_capture is not None:
            self._evaluate(self._last_capture)

    def evaluate_final_replicas(self, end: float, samples: int) -> None:
        """Evaluate each replica at the end of the run, unless the last periodic evaluation already did."""
        last = self._last_capture
        if last is not None and (end < last.time or math.isclose(end, last.time)):
            if last.per_worker:
                return
            end = last.time  # same replicas, but only their mean has been evaluated so far
        if (replicas := self._latest.capture(end, samples, final=True)) is not None:
            self._evaluate(replicas)

    def _evaluate(self, models: Snapshot | Replicas) -> None:
        self._final_model.update(models)
        for row in evaluate_submission(self._objective, models):
            if row is not None:
                self.evaluations.add(asdict(row))
