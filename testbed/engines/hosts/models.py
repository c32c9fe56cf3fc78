"""The models that the hosts upload, on their way to the evaluator of rank 0."""

import math
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

import numpy as np

from testbed.compute.replicas import Replicas
from testbed.compute.snapshot import Snapshot
from testbed.compute.spool import Spool, consume_file
from testbed.spec.run import RunSpec


def set_interval(run: RunSpec, interval: float | None) -> RunSpec:
    """Return a run that evaluates every `interval` seconds, if that is given."""
    return replace(run, horizon=replace(run.horizon, evaluate_every=interval or run.horizon.evaluate_every))


class ModelCollector:
    """Passes snapshots on, and joins the workers' replicas of each evaluation time."""

    def __init__(self, run: RunSpec, spool_dir: Path) -> None:
        self.end = run.horizon.time
        """Time at which the run ends."""
        self.first_steps: dict[str, float] = {}
        """Time by which each worker had finished a step."""
        self.omitted: dict[str, float] = {}
        """The first time at which the average lacks the replica of each lost worker."""
        self.skipped: dict[float, str] = {}
        """The times that are not evaluated, each with a worker that had no space for its replica."""
        self._run = run
        self._spool = Spool(spool_dir, "models")
        self._captures: dict[float, dict[str, Path | None]] = defaultdict(dict)
        self._submitters: set[str] = set()
        self._lost: set[str] = set()

    def add_snapshot(self, path: Path) -> int:
        """Add a snapshot, and return its version."""
        snapshot = consume_file(path)
        assert isinstance(snapshot, Snapshot)
        trained = self._list_trained(snapshot.time) if snapshot.version else ()
        self._spool.put(replace(snapshot, trained=trained))
        return snapshot.version

    def add_replica(self, worker: str, time: float, path: Path | None) -> None:
        """Add a worker's replica, or None if it had none at that time."""
        self._captures[time][worker] = path
        if path is not None:
            self._submitters.add(worker)
        self._submit_complete()

    def skip(self, worker: str, time: float) -> None:
        """Omit an evaluation, because an average without this worker would be another model."""
        self.skipped[time] = worker
        self.add_replica(worker, time, None)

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
        files = list(filter(None, map(paths.get, workers)))
        is_last = math.isclose(time, self.end)
        is_late = time > self.end and not is_last  # a host may learn of an early stop late
        if not files or is_late or time in self.skipped:
            for path in files:
                path.unlink()
            return
        versions, models = _stack_replicas(files)
        for worker in workers:
            if worker not in paths:
                self.omitted.setdefault(worker, time)
        item = Replicas(
            time,
            0,  # the hosts' own counts are added up afterwards
            tuple(versions),
            tuple(versions.values()),
            models,
            per_worker=self._run.evaluates_each_worker(self._run.horizon.time if is_last else time),
            is_varying=len(self._submitters) > 1,
            trained=self._list_trained(time),
        )
        self._spool.put(item)


def _stack_replicas(files: list[Path]) -> tuple[dict[str, int], np.ndarray]:
    """Consume files one at a time. Return the version of each node, and a matrix with a row for each."""
    versions = {}
    for index, path in enumerate(files):
        replica = consume_file(path)
        assert isinstance(replica, Snapshot)
        if index == 0:
            models = np.empty((len(files), len(replica.model)), np.float32)
        models[index] = replica.model
        versions[replica.node] = replica.version
    return versions, models
