"""Scores of a model on each worker's own distribution, from a single pass over the whole test set.

Test samples are grouped into strata: by label, or by group if the data is split by that. A worker's own distribution is
the distribution of its training samples over the strata, by which the scores of the strata are weighted.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from testbed.spec.run import Partition
from testbed.workload.datasets.base import Data, Kind, Source
from testbed.workload.partition.iid import Indices

Numbers = npt.NDArray[np.float64]


@dataclass(frozen=True)
class ScoreSums:
    """Sums over test samples for each stratum; those of several slices of the test set can be added."""

    losses: Numbers
    hits: Numbers
    """correct predictions; for text the share of its characters."""

    def __add__(self, other: ScoreSums) -> ScoreSums:
        return ScoreSums(self.losses + other.losses, self.hits + other.hits)


@dataclass(frozen=True)
class Scores:
    """The scores of a model."""

    loss: float
    """mean over the test set."""
    accuracy: float | None
    """None for regression."""
    by_worker: tuple[tuple[float, float | None], ...]
    """Loss and accuracy for each worker's own distribution, in rank order."""

    @property
    def worst(self) -> float | None:
        """Accuracy for the worker with the lowest one; None for regression."""
        accuracies = [accuracy for _, accuracy in self.by_worker if accuracy is not None]
        return min(accuracies) if accuracies else None


class Strata:
    """The strata of a run's test set."""

    def __init__(self, partition: Partition, source: Source, data: Data, parts: Sequence[Indices]) -> None:
        if partition == "natural" and data.test_groups is not None:
            trained, tested = data.train_groups, data.test_groups
        elif source.kind is Kind.TEXT or not source.classes:
            trained = tested = None
        else:
            trained, tested = data.train_labels, data.test_labels
        self._classes = source.classes
        self.of_sample: npt.NDArray[np.int64] = (
            np.zeros(len(data.test_labels), np.int64) if tested is None else np.asarray(tested, np.int64)
        )
        known = np.zeros(len(data.train_labels), np.int64) if trained is None else np.asarray(trained, np.int64)
        count = int(max(self.of_sample.max(), known.max())) + 1
        self._sizes = np.bincount(self.of_sample, minlength=count)
        held = np.stack([np.bincount(known[part], minlength=count) for part in parts]) * (self._sizes > 0)
        # A worker whose strata are not in the test set is scored on the whole test set.
        held = np.where(held.sum(axis=1, keepdims=True) > 0, held, self._sizes)
        self._shares: Numbers = held / held.sum(axis=1, keepdims=True)

    def sums(self, losses: Numbers, hits: Numbers, first: int) -> ScoreSums:
        """Sum the values of the test samples from `first` on by stratum."""
        places, count = self.of_sample[first : first + len(losses)], len(self._sizes)
        return ScoreSums(*(np.bincount(places, values, count).astype(np.float64) for values in (losses, hits)))

    def scores(self, sums: ScoreSums) -> Scores:
        """Compute the scores from the sums over the whole test set."""
        sizes = np.maximum(self._sizes, 1)
        losses = self._shares @ (sums.losses / sizes)
        hits = self._shares @ (sums.hits / sizes)
        total = self._sizes.sum()
        if not self._classes:
            return Scores(float(sums.losses.sum() / total), None, tuple((float(loss), None) for loss in losses))
        each = tuple((float(loss), float(hit)) for loss, hit in zip(losses, hits, strict=True))
        return Scores(float(sums.losses.sum() / total), float(sums.hits.sum() / total), each)
