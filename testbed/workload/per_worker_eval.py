"""Evaluation on each worker's local distribution in a single pass over the test set.

Test samples are stratified by label, or by group for natural partitions. A worker's score is the mean of the stratum
scores, weighted by the distribution of its training samples.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.spec.run import Partition
from testbed.workload.datasets.base import Dataset, DatasetInfo
from testbed.workload.datasets.batches import to_array
from testbed.workload.datasets.labels import decode_labels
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
    rows: tuple[Indices, ...] = ()
    """Indices of the samples, in chunks. Empty if the test set is evaluated in order."""
    loss_terms: tuple[FloatArray, ...] = ()
    """Weighted losses (first row) and weights (second row) of independent samples or batches, if there are `rows`."""
    loss_weights: FloatArray | None = None
    """Total weight of the samples in `losses`, if there are `weights`. It differs from those with class weights."""
    loss_hits: tuple[int, int] = (0, 0)
    """Correct and all targets in the loss's cross-entropy, if a step returns other predictions."""

    def __add__(self, other: ScoreSums) -> ScoreSums:
        loss_hits = self.loss_hits[0] + other.loss_hits[0], self.loss_hits[1] + other.loss_hits[1]
        return ScoreSums(
            self.losses + other.losses, self.correct + other.correct, _add(self.weights, other.weights),
            self.total_loss + other.total_loss, self.batches + other.batches, self.rows + other.rows,
            self.loss_terms + other.loss_terms, _add(self.loss_weights, other.loss_weights), loss_hits,
        )  # fmt: skip


def _add(first: FloatArray | None, second: FloatArray | None) -> FloatArray | None:
    return None if first is None or second is None else first + second


@dataclass(frozen=True)
class Scores:
    """Overall and per-worker test scores."""

    loss: float
    """Mean test loss."""
    accuracy: float | None
    """Test accuracy, or None for regression."""
    by_worker: tuple[tuple[float, float | None], ...]
    """Loss and accuracy on each worker's local distribution, in rank order. NaN and None if it was not sampled."""

    @property
    def min_accuracy(self) -> float | None:
        """Lowest per-worker accuracy, or None for regression."""
        return min((accuracy for _, accuracy in self.by_worker if accuracy is not None), default=None)


def describe_no_labels(ignore_index: int) -> str:
    """Return the error for a test set without an accuracy."""
    cause = f"every test label is ignore_index ({ignore_index}) or is skipped by the loss in evaluation mode"
    return f"the accuracy is undefined, because {cause}; use a test set with labels, or correct the loss's mask"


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
        counts = np.stack([np.bincount(ids[shard], minlength=num_strata) for shard in shards])
        counts[:, self._sizes == 0] = 0
        # A worker whose strata are not in the test set is scored on the whole test set.
        counts = np.where(counts.sum(axis=1, keepdims=True) > 0, counts, self._sizes)
        self._weights: FloatArray = counts / counts.sum(axis=1, keepdims=True)
        self._has_several_groups = self._by_group and np.count_nonzero(counts) > len(shards)

    def accumulate(self, losses: FloatArray, correct: FloatArray, start: int | slice | Indices) -> ScoreSums:
        """Sum per-sample results by stratum. `start` is the index of the first test sample, or selects all of them."""
        ids = self.test_ids[slice(start, start + len(losses)) if isinstance(start, int) else start]
        return self.sum_by_id(losses, correct, ids)

    def read_ids(self, target: Any, rows: Indices, info: DatasetInfo) -> Indices:
        """Return the strata of a batch that its collate function has reordered or mixed, from its own labels."""
        labels = to_array(target)
        if self._by_group or len(self._sizes) == 1 or labels is None or labels.shape[:1] != rows.shape:
            return self.test_ids[rows]
        if labels.shape[1:] == (1,):
            labels = labels[:, 0]
        ids = np.rint(decode_labels(labels, info.encoding, class_axis=1)).astype(np.int64)
        return np.where(ids < 0, self._num_classes, ids).clip(max=len(self._sizes) - 1)

    def sum_by_id(self, losses: FloatArray, correct: FloatArray, ids: Indices) -> ScoreSums:
        """Like `accumulate`, given the stratum of each sample."""
        num_strata = len(self._sizes)
        losses, correct = (np.bincount(ids, values, num_strata).astype(np.float64) for values in (losses, correct))
        return ScoreSums(losses, correct)

    def shuffle(self, rng: np.random.Generator) -> Indices:
        """Return a random order of the test samples in which every contiguous range is stratified."""
        order = rng.permutation(len(self.test_ids))
        order = order[np.argsort(self.test_ids[order], kind="stable")]
        ids = self.test_ids[order]
        ranks = np.arange(len(ids)) - (np.cumsum(self._sizes) - self._sizes)[ids]
        return order[np.argsort((ranks + rng.random(len(self._sizes))[ids]) / self._sizes[ids], kind="stable")]

    def _select_ids(self, rows: Sequence[Indices]) -> Indices:
        return self.test_ids[np.concatenate(rows)] if rows else self.test_ids

    def list_worker_rows(self, rows: Sequence[Indices] = ()) -> list[Indices] | None:
        """Return the positions of each worker's groups in the test set or in `rows`; None if strata are not groups."""
        ids = self._select_ids(rows)
        return [np.flatnonzero(weights[ids]) for weights in self._weights] if self._by_group else None

    def get_min_effective_size(self, rows: Sequence[Indices]) -> float:
        """Return the smallest effective sample size (Kish, 1965) of any worker's score on a subsample."""
        sizes = np.bincount(self._select_ids(rows), minlength=len(self._sizes))
        if self._weights[:, sizes == 0].any():
            return 0.0
        return float(1 / (np.square(self._weights) @ (1 / sizes.clip(1))).max())

    def score_own_samples(self, sums: ScoreSums, has_accuracy: bool) -> tuple[tuple[float, float | None], ...]:
        """Return each worker's loss and accuracy on the test samples of its groups, which have equal weights.

        The result is empty if no worker has several groups, since it would then repeat `Scores.by_worker`.
        """
        if not self._has_several_groups:
            return ()
        sizes = sums.weights
        if sizes is None:
            sizes = np.bincount(self._select_ids(sums.rows), minlength=len(self._sizes)).astype(np.float64)
        loss_sizes = sizes if sums.loss_weights is None else sums.loss_weights
        is_own = self._weights > 0
        with np.errstate(all="ignore"):  # a subsample may have none of a worker's samples
            losses = (is_own @ sums.losses) / (is_own @ loss_sizes)
            accuracies = (is_own @ sums.correct) / (is_own @ sizes)
        pairs = zip(losses.tolist(), accuracies.tolist(), strict=True)
        return tuple((loss, accuracy if has_accuracy else None) for loss, accuracy in pairs)

    @np.errstate(over="ignore", invalid="ignore")  # divergence is detected from the loss
    def compute_scores(self, sums: ScoreSums, has_accuracy: bool | None = None) -> Scores:
        """Compute the scores from the sums over the test set or a subsample. By default, classes have an accuracy."""
        counts = np.bincount(self._select_ids(sums.rows), minlength=len(self._sizes))
        sizes, weights, total_loss = counts.astype(np.float64), self._weights, float(sums.losses.sum())
        if sums.weights is not None:
            sizes, total_loss = sums.weights, sums.total_loss
        if ((sizes == 0) & (self._sizes > 0)).any():  # a stratum was not sampled, or all its targets are ignored
            is_sampled = weights @ counts > 0
            weights = np.where(sizes > 0, weights, 0.0)
            weights = np.where(weights.any(axis=1, keepdims=True), weights, sizes)
            weights = weights / np.where(is_sampled & sizes.any(), weights.sum(axis=1), np.nan)[:, np.newaxis]
        loss_sizes = sizes if sums.loss_weights is None else sums.loss_weights
        mean_loss = float(total_loss / (loss_sizes.sum() or math.nan))
        losses = weights @ (sums.losses / np.where(loss_sizes > 0, loss_sizes, 1))
        accuracies = weights @ (sums.correct / np.maximum(sizes, 1))
        if not (self._num_classes if has_accuracy is None else has_accuracy):
            return Scores(mean_loss, None, tuple((float(loss), None) for loss in losses))
        by_worker = tuple(
            zip(losses.tolist(), (None if math.isnan(x) else x for x in accuracies.tolist()), strict=True)
        )
        return Scores(mean_loss, float(sums.correct.sum() / (sizes.sum() or math.nan)), by_worker)
