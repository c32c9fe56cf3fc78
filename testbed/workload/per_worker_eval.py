"""Evaluation on each worker's local distribution in a single pass over the test set.

Test samples are stratified by label, or by group for natural partitions. A worker's score is the mean of the stratum
scores, weighted by the distribution of its training samples.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from testbed.spec.run import Partition
from testbed.workload.datasets.base import Dataset, DatasetInfo, Modality
from testbed.workload.partition.iid_sampling import Indices

FloatArray = npt.NDArray[np.float64]


@dataclass(frozen=True)
class ScoreSums:
    """Per-stratum sums that can be accumulated over chunks of the test set."""

    losses: FloatArray
    correct: FloatArray
    """Number of correct predictions. A text sample contributes its fraction of correct characters."""

    def __add__(self, other: ScoreSums) -> ScoreSums:
        return ScoreSums(self.losses + other.losses, self.correct + other.correct)


@dataclass(frozen=True)
class Scores:
    """Overall and per-worker test scores."""

    loss: float
    """Mean test loss."""
    accuracy: float | None
    """Test accuracy, or None for regression."""
    by_worker: tuple[tuple[float, float | None], ...]
    """Loss and accuracy on each worker's local distribution, in rank order."""

    @property
    def min_accuracy(self) -> float | None:
        """Lowest per-worker accuracy, or None for regression."""
        return min((accuracy for _, accuracy in self.by_worker if accuracy is not None), default=None)


class Strata:
    """Test set strata and their per-worker weights."""

    def __init__(self, partition: Partition, info: DatasetInfo, data: Dataset, shards: Sequence[Indices]) -> None:
        if partition == "natural" and data.test_groups is not None:
            train_ids, test_ids = data.train_groups, data.test_groups
        elif info.kind is Modality.TEXT or not info.num_classes:
            train_ids, test_ids = np.zeros(len(data.train_labels), np.int32), np.zeros(len(data.test_labels), np.int32)
        else:
            train_ids, test_ids = data.train_labels, data.test_labels
        self._num_classes = info.num_classes
        self.test_ids: Indices = np.asarray(test_ids, np.int64)
        ids = np.asarray(train_ids, np.int64)
        num_strata = int(max(self.test_ids.max(), ids.max())) + 1
        self._sizes = np.bincount(self.test_ids, minlength=num_strata)
        counts = np.stack([np.bincount(ids[shard], minlength=num_strata) for shard in shards]) * (self._sizes > 0)
        # A worker whose strata are not in the test set is scored on the whole test set.
        counts = np.where(counts.sum(axis=1, keepdims=True) > 0, counts, self._sizes)
        self._weights: FloatArray = counts / counts.sum(axis=1, keepdims=True)

    def accumulate(self, losses: FloatArray, correct: FloatArray, start: int) -> ScoreSums:
        """Sum per-sample results by stratum, for the test samples beginning at index `start`."""
        ids, num_strata = self.test_ids[start : start + len(losses)], len(self._sizes)
        return ScoreSums(*(np.bincount(ids, values, num_strata).astype(np.float64) for values in (losses, correct)))

    def compute_scores(self, sums: ScoreSums) -> Scores:
        """Compute the scores from the sums over the whole test set."""
        sizes = np.maximum(self._sizes, 1)
        losses = self._weights @ (sums.losses / sizes)
        accuracies = self._weights @ (sums.correct / sizes)
        total = self._sizes.sum()
        if not self._num_classes:
            return Scores(float(sums.losses.sum() / total), None, tuple((float(loss), None) for loss in losses))
        by_worker = tuple((float(loss), float(accuracy)) for loss, accuracy in zip(losses, accuracies, strict=True))
        return Scores(float(sums.losses.sum() / total), float(sums.correct.sum() / total), by_worker)
