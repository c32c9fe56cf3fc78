"""The `personal` column of the `metrics` table: the accuracy of each worker's model on its own distribution.

A replica's row has the accuracy for its worker. A shared model's row has its mean over all workers. If workers have
their own models, the `(mean)` row has the run's score instead of that of the averaged model. Every worker counts
towards it, with its last evaluated model. Until it has one, it counts with the server's, or else with the initial one.
"""

import math
from bisect import bisect_left
from dataclasses import dataclass, field
from statistics import fmean
from typing import Any

from testbed.record.tables import MEAN
from testbed.spec.metric import PERSONAL
from testbed.spec.run import AlgorithmConfig, RunSpec

Row = dict[str, Any]
Accuracies = dict[str, float]
"""Accuracy on each worker's distribution, by worker."""


def is_replica(row: Row) -> bool:
    """Return whether a row of `metrics` is that of a model beside an averaged model."""
    return row["distance"] is not None and row["node"] != MEAN


def has_own_models(algorithm: AlgorithmConfig, num_replicas: int) -> bool:
    """Return whether a worker's model is its own, rather than one that it submits for all workers.

    `num_replicas` is the number of workers that were evaluated at one time. It overrules the traits of custom code.
    """
    return algorithm.traits.scored_model == "replicas" or (algorithm.is_custom and num_replicas > 1)


@dataclass
class _Instant:
    """The evaluations of one time, and the latest accuracies up to it."""

    time: float
    rows: list[Row] = field(default_factory=list)
    """The rows that hold the run's score."""
    own: Accuracies = field(default_factory=dict)
    servers: dict[tuple[int, str], Accuracies] = field(default_factory=dict)
    """By version and node."""
    latest_own: Accuracies = field(default_factory=dict)
    latest_server: Accuracies = field(default_factory=dict)


class PersonalScores:
    """Fills in the column for one run. Evaluations may arrive out of order."""

    def __init__(self, run: RunSpec) -> None:
        self._algorithm = run.algorithm
        self._initial = dict.fromkeys(run.network.workers, 0.0)
        self._initial_time = math.inf
        self._instants = [_Instant(-1.0)]  # so that every evaluation has a predecessor
        self._combines_models = False

    def add(self, row: Row, accuracies: Accuracies) -> list[Row]:
        """Set the column of a new row. Return the rows of the run's curve whose values were set."""
        node = row["node"]
        row[PERSONAL.column] = fmean(accuracies.values())
        if not row["version"]:
            if row["time"] < self._initial_time:  # an algorithm may also call its first trained model version 0
                self._initial_time = row["time"]
                self._initial = accuracies
            return [row, *self._combine(start=1)]

        index = self._find_instant(row["time"])
        instant = self._instants[index]
        if node == MEAN:
            instant.rows.append(row)
        elif node in accuracies:
            instant.own[node] = accuracies[node]
            if is_replica(row):
                row[PERSONAL.column] = accuracies[node]
            else:  # the only replica has no `(mean)` row
                instant.rows.append(row)
        else:
            instant.servers[row["version"], node] = accuracies

        if not self._combines_models and (instant.servers or has_own_models(self._algorithm, len(instant.own))):
            self._combines_models = True
            index = 1
        changed = self._combine(start=index)
        if not is_replica(row):
            changed.append(row)
        return changed

    def _find_instant(self, time: float) -> int:
        """Return the index of a time, which is inserted if it is new."""
        index = bisect_left(self._instants, time, key=lambda instant: instant.time)
        if index == len(self._instants) or self._instants[index].time != time:
            self._instants.insert(index, _Instant(time))
        return index

    def _combine(self, start: int) -> list[Row]:
        """Compute the run's score at each time from the index `start`, and return the rows that hold it."""
        if not self._combines_models:
            return []
        changed = []
        previous = self._instants[start - 1]
        for instant in self._instants[start:]:
            instant.latest_own = previous.latest_own | instant.own
            instant.latest_server = previous.latest_server
            if instant.servers:
                instant.latest_server = instant.servers[max(instant.servers)]
            accuracies = (instant.latest_server or self._initial) | instant.latest_own
            for row in instant.rows:
                row[PERSONAL.column] = fmean(accuracies.values())
            changed += instant.rows
            previous = instant
        return changed
