"""The fixed sample of all workers' training data on which `train_loss` and `train_accuracy` are computed."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from testbed.spec.run import EQUAL
from testbed.workload.datasets.base import Array, Dataset, get_class_labels
from testbed.workload.partition.iid_sampling import Indices

MIN_SIZE, MAX_GROWTH = 2000, 5
"""The sample is as large as the test set. A smaller one grows towards this size, by at most this factor."""


@dataclass(frozen=True)
class TrainingSample:
    """Training samples in blocks. A score is the weighted mean of the blocks' scores."""

    data: Dataset
    """The dataset, with the sample in place of its test set."""
    blocks: tuple[range, ...]
    weights: tuple[int, ...]

    def average(self, scores: Sequence[float]) -> float:
        """Return the weighted mean of a score of each block."""
        return float(np.average(scores, weights=self.weights))


def select_training_sample(data: Dataset, parts: Sequence[Indices], weighting: str) -> TrainingSample:
    """Sample the workers' data. With equal weights, a block holds the workers that supply equally many samples."""
    if weighting != EQUAL:
        parts = [np.concatenate(parts)]
    num_test = len(data.test_labels)
    size = min(max(num_test, MIN_SIZE), MAX_GROWTH * num_test)
    quota = _find_quota(np.array([len(part) for part in parts]), size)
    labels = get_class_labels(data)
    by_length: defaultdict[int, list[Indices]] = defaultdict(list)
    for part in parts:
        selected = _select_stratified(part, labels, quota)
        by_length[len(selected)].append(selected)

    blocks = [np.sort(np.concatenate(members)) for members in by_length.values()]
    ends = np.cumsum([len(block) for block in blocks])
    ranges = tuple(range(end - len(block), end) for block, end in zip(blocks, ends, strict=True))
    rows = np.concatenate(blocks)
    groups = None if data.train_groups is None else data.train_groups[rows]
    data = replace(data, test_inputs=data.train_inputs[rows], test_labels=data.train_labels[rows], test_groups=groups)
    return TrainingSample(replace(data, read=data.read_as_test), ranges, tuple(map(len, by_length.values())))


def _find_quota(sizes: Indices, total: int) -> int:
    """Return the smallest limit per part with which the parts supply `total` samples, or else all that they have."""
    quota = -(-total // len(sizes))
    while np.minimum(sizes, quota).sum() < min(total, int(sizes.sum())):
        quota += 1
    return quota


def _select_stratified(part: Indices, labels: Array, count: int) -> Indices:
    """Return at most `count` samples with the part's proportions of classes. They do not depend on the run's seed."""
    if len(part) <= count:
        return part
    rng = np.random.default_rng([0, int(part.min())])
    order = rng.permutation(np.sort(part))
    order = order[np.argsort(labels[order], kind="stable")]
    positions = (np.arange(count) + rng.random()) * (len(order) / count)
    return order[positions.astype(np.int64)]
