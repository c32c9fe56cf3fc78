"""Validation splits for tuning trials.

Selecting hyperparameters on the test set would bias the reported scores, so tuning trials are evaluated on the
loader's validation split or, if it has none, on held-out training samples.
"""

import math
from dataclasses import replace

import numpy as np

from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import Partition, Workload
from testbed.workload.datasets.base import Array, Dataset, DatasetInfo, get_class_labels
from testbed.workload.partition.iid_sampling import Indices

MAX_TEST_SEQUENCES = 1000
"""Maximum number of test sequences for a language model."""


def select_validation(workload: Workload, data: Dataset, seed: int) -> Indices:
    """Return the sorted indices of the training samples that are held out for validation, if any.

    The split is independent of the workers. It is stratified to within one sample by class, or by group for natural
    partitions, and leaves at least one training sample per stratum. Ungrouped text uses a contiguous range, because
    adjacent samples may overlap. Units such as patients are held out whole, so the strata are then approximate.
    """
    if not workload.validation or data.validation_labels is not None:
        return np.empty(0, np.int64)
    groups = data.train_groups if workload.partition == "natural" else None
    strata = get_class_labels(data) if groups is None else groups
    rng = make_rng(seed, RngStream.VALIDATION)
    count = _get_split_size(len(strata), workload.validation)
    if data.is_text and data.train_groups is None:
        return int(rng.integers(len(strata) - count + 1)) + np.arange(count)
    if data.train_units is not None:
        return _select_units(data.train_units, strata, count, rng)
    order = rng.permutation(len(strata))
    order = order[np.argsort(strata[order], kind="stable")]
    eligible = order[1:][strata[order[1:]] == strata[order[:-1]]]
    if count > len(eligible):
        raise ValueError("too few samples per class or group for a validation split")
    positions = (np.arange(count) + rng.random()) * (len(eligible) / count)
    selected = np.asarray(eligible[positions.astype(np.int64)], np.int64)
    return np.sort(selected)


def _select_units(units: Array, strata: Array, count: int, rng: np.random.Generator) -> Indices:
    """Return the samples of random units, about `count` in total, keeping a unit of every stratum for training."""
    order = rng.permutation(len(units))
    kept = units[order[np.unique(strata[order], return_index=True)[1]]]
    if not len(eligible := rng.permutation(np.setdiff1d(units, kept))):
        raise ValueError("too few values of split_by per class or group for a validation split")
    num_units = np.searchsorted(np.bincount(units)[eligible].cumsum(), count) + 1
    return np.flatnonzero(np.isin(units, eligible[:num_units]))


def get_scored_split(workload: Workload, info: DatasetInfo) -> str:
    """Return the split of a loader on whose samples a run is scored: "test", "val" or "train"."""
    if not workload.validation:
        return "test"
    return "val" if info.validation_digest else "train"


def replace_test_set(data: Dataset, indices: Indices) -> Dataset:
    """Replace the test set with the loader's validation split, or else with the given training samples."""
    if (given := data.validation_labels) is not None:
        return replace(data, test_inputs=np.arange(len(given)), test_labels=given, test_groups=data.validation_groups)
    labels = data.train_labels if data.true_labels is None else data.true_labels
    groups = None if data.test_groups is None or data.train_groups is None else data.train_groups[indices]
    return replace(data, test_inputs=data.train_inputs[indices], test_labels=labels[indices], test_groups=groups)


def subsample_test_set(data: Dataset) -> Dataset:
    """Subsample the test set of a large text dataset evenly. Other datasets are returned unchanged.

    Each sequence has one prediction per character, so the subsample's mean is within about 0.01 of the full mean.
    """
    if not data.is_text or len(data.test_labels) <= MAX_TEST_SEQUENCES:
        return data
    rows = np.linspace(0, len(data.test_labels) - 1, MAX_TEST_SEQUENCES).astype(np.int64)
    groups = None if data.test_groups is None else data.test_groups[rows]
    return replace(data, test_inputs=data.test_inputs[rows], test_labels=data.test_labels[rows], test_groups=groups)


def subtract_validation(info: DatasetInfo, partition: Partition, fraction: float) -> DatasetInfo:
    """Return the metadata of the remaining training set, with `num_samples` set to 0 if the split is infeasible."""
    if info.validation_digest:
        return info
    num_classes = info.num_classes if info.has_class_labels else 1
    num_eligible = info.num_samples - (info.num_groups if partition == "natural" else num_classes)
    count = _get_split_size(info.num_samples, fraction)
    if count > num_eligible:
        return replace(info, num_samples=0)
    num_removed = math.ceil((info.min_class_size - 1) * count / num_eligible) if info.min_class_size else 0
    return replace(info, num_samples=info.num_samples - count, min_class_size=info.min_class_size - num_removed)


def _get_split_size(num_samples: int, fraction: float) -> int:
    return max(1, round(num_samples * fraction))
