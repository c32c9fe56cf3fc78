"""Evaluation on each worker's local distribution in a single pass over the test set.

Test samples are stratified by label, or by group for natural partitions. A worker's score is the mean of the stratum
scores, weighted by the distribution of its training samples.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.spec.run import Partition
from testbed.workload.datasets.base import Dataset, DatasetInfo
from testbed.workload.partition.iid_sampling import Indices

FloatArray = npt.NDArray[np.float64]


@dataclass(frozen=True)
class ScoreSums:
    """Per-stratum sums that can be accumulated over chunks of the test set."""

    losses: FloatArray
    correct: FloatArray
    """Number of correct predictions. A text sample contributes its fraction of correct characters."""
    weights: FloatArray | None = None
    """Total weight of the samples, which is their number of targets. None if every sample has weight 1."""
    total_loss: float = 0.0
    """Weighted sum of the batch losses, used if there are `weights`. A custom loss need not be a sum over samples."""
    batches: tuple[Any, ...] = ()
    """Outputs and targets of each batch, if the workload has additional metrics."""

    def __add__(self, other: ScoreSums) -> ScoreSums:
        weights = None if self.weights is None or other.weights is None else self.weights + other.weights
        return ScoreSums(
            self.losses + other.losses, self.correct + other.correct, weights, self.total_loss + other.total_loss,
            self.batches + other.batches,
        )  # fmt: skip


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
        self._by_group = partition == "natural" and data.test_groups is not None
        if self._by_group:
            train_ids, test_ids = data.train_groups, data.test_groups
        elif not info.has_class_labels:
            train_ids, test_ids = np.zeros(len(data.train_labels), np.int32), np.zeros(len(data.test_labels), np.int32)
        else:
            train_ids, test_ids = data.train_labels, data.test_labels
        self._num_classes = info.num_classes
        self.test_ids: Indices = np.asarray(test_ids, np.int64)
        ids = np.asarray(train_ids, np.int64)
        if info.void_labels and not self._by_group:  # ignored samples form a stratum of weight 0
            self.test_ids, ids = (np.where(array < 0, info.num_classes, array) for array in (self.test_ids, ids))
        num_strata = int(max(self.test_ids.max(), ids.max())) + 1
        self._sizes = np.bincount(self.test_ids, minlength=num_strata)
        counts = np.stack([np.bincount(ids[shard], minlength=num_strata) for shard in shards]) * (self._sizes > 0)
        # A worker whose strata are not in the test set is scored on the whole test set.
        counts = np.where(counts.sum(axis=1, keepdims=True) > 0, counts, self._sizes)
        self._weights: FloatArray = counts / counts.sum(axis=1, keepdims=True)

    def accumulate(self, losses: FloatArray, correct: FloatArray, start: int) -> ScoreSums:
        """Sum per-sample results by stratum, for the test samples beginning at index `start`."""
        ids, num_strata = self.test_ids[start : start + len(losses)], len(self._sizes)
        losses, correct = (np.bincount(ids, values, num_strata).astype(np.float64) for values in (losses, correct))
        return ScoreSums(losses, correct)

    def list_worker_rows(self) -> list[Indices] | None:
        """Return the test samples of each worker's groups, or None if the strata are not groups."""
        return [np.flatnonzero(weights[self.test_ids]) for weights in self._weights] if self._by_group else None

    def compute_scores(self, sums: ScoreSums, has_accuracy: bool | None = None) -> Scores:
        """Compute the scores from the sums over the whole test set. By default, data with classes has an accuracy."""
        sizes, weights, total_loss = self._sizes.astype(np.float64), self._weights, sums.losses.sum()
        if sums.weights is not None:
            sizes, total_loss = sums.weights, sums.total_loss
            if ((sizes == 0) & (self._sizes > 0)).any():  # all targets of a stratum are ignored
                weights = weights * (sizes > 0)
                weights = np.where(weights.any(axis=1, keepdims=True), weights, sizes)
                weights = weights / weights.sum(axis=1, keepdims=True)
        total, sizes = max(sizes.sum(), 1), np.maximum(sizes, 1)
        losses, accuracies = weights @ (sums.losses / sizes), weights @ (sums.correct / sizes)
        if not (self._num_classes if has_accuracy is None else has_accuracy):
            return Scores(float(total_loss / total), None, tuple((float(loss), None) for loss in losses))
        by_worker = tuple((float(loss), float(accuracy)) for loss, accuracy in zip(losses, accuracies, strict=True))
        return Scores(float(total_loss / total), float(sums.correct.sum() / total), by_worker)
