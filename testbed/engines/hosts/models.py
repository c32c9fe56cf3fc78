"""The models that the hosts upload, on their way to the evaluator of rank 0."""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

import numpy as np

from testbed.compute.replicas import Replicas
from testbed.compute.snapshot import Snapshot
from testbed.compute.spool import Spool, consume_file
from testbed.spec.run import RunSpec


class ModelCollector:
    """Passes snapshots on, and joins the workers' replicas of each evaluation time."""

    def __init__(self, run: RunSpec, spool_dir: Path) -> None:
        self.end = run.horizon.time
        """Time at which the run ends."""
        self.first_steps: dict[str, float] = {}
        """Time by which each worker had finished a step."""
        self.omitted: dict[str, float] = {}
        """The first time at which the average lacks the replica of each lost worker."""
        self._run = run
        self._spool = Spool(spool_dir, "models")
        self._captures: dict[float, dict[str, Path | None]] = defaultdict(dict)
        self._submitters: set[str] = set()
        self._lost: set[str] = set()

    def add_snapshot(self, path: Path) -> None:
        snapshot = consume_file(path)
        assert isinstance(snapshot, Snapshot)
        trained = self._list_trained(snapshot.time) if snapshot.version else ()
        self._spool.put(replace(snapshot, trained=trained))

    def add_replica(self, worker: str, time: float, path: Path | None) -> None:
        """Add a worker's replica, or None if it had none at that time."""
        self._captures[time][worker] = path
        if path is not None:
            self._submitters.add(worker)
        self._submit_complete()

    def mark_lost(self, host: str) -> None:
        """Stop waiting for the replicas of a host."""
        self._lost.add(host)
        self._submit_complete()

    def _list_trained(self, time: float) -> tuple[int, ...]:
        workers = self._run.network.workers
        return tuple(rank for rank, name in enumerate(workers) if self.first_steps.get(name, math.inf) <= time)

    def _submit_complete(self) -> None:
        expected = set(self._run.network.workers) - self._lost
        for time in sorted(self._captures):
            if expected <= self._captures[time].keys():
                self._submit(time, self._captures.pop(time))

    def _submit(self, time: float, paths: dict[str, Path | None]) -> None:
        workers = self._run.network.workers
        replicas = []
        for path in filter(None, map(paths.get, workers)):
            replica = consume_file(path)
            assert isinstance(replica, Snapshot)
            replicas.append(replica)
        is_last = math.isclose(time, self.end)
        if not replicas or (time > self.end and not is_last):  # a host may learn of an early stop late
            return
        for worker in workers:
            if worker not in paths:
                self.omitted.setdefault(worker, time)
        item = Replicas(
            time,
            0,  # the hosts' own counts are added up afterwards
            tuple(replica.node for replica in replicas),
            tuple(replica.version for replica in replicas),
            np.stack([replica.model for replica in replicas]),
            per_worker=self._run.evaluates_each_worker(self._run.horizon.time if is_last else time),
            is_varying=len(self._submitters) > 1,
            trained=self._list_trained(time),
        )
        self._spool.put(item)
