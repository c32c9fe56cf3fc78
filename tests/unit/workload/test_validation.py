"""Tests for the validation splits of tuning trials."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest
import torch

from testbed.spec.run import Partition, Workload
from testbed.workload.datasets.base import Dataset, DatasetInfo, Modality
from testbed.workload.datasets.registry import load_dataset
from testbed.workload.objective import Objective
from testbed.workload.partition.class_counts import check_partition
from testbed.workload.partition.shards import partition_dataset
from testbed.workload.validation import select_validation, subtract_validation

TRIAL = Workload("digits", "softmax", 16, 0.1, validation=0.1)
DIGITS = load_dataset("digits")
PARTITIONS: list[Partition] = ["iid", {"dirichlet": 0.1}, {"shards": 2}, {"classes": 3}, {"quantity": 1.5}]


@pytest.mark.parametrize("level", ["worker", "site"])
@pytest.mark.parametrize("partition", PARTITIONS)
def test_parts_and_validation_split_cover_training_set(partition: Partition, level: str) -> None:
    trial = replace(TRIAL, partition=partition, partition_by=level)
    indices = select_validation(trial, DIGITS, 1001)
    assert len(indices) == 144  # 10% of 1,438
    parts = partition_dataset(trial, DIGITS, [0, 0, 1, 1, 2, 2, 3, 3], 1001)
    assert np.array_equal(np.sort(np.concatenate([indices, *parts])), np.arange(1438))


def test_split_is_stratified_by_class() -> None:
    indices = np.bincount(DIGITS.train_labels[select_validation(TRIAL, DIGITS, 1001)])
    assert (abs(indices - np.bincount(DIGITS.train_labels) / 10) <= 1).all()


def test_split_depends_only_on_seed() -> None:
    indices = select_validation(TRIAL, DIGITS, 1001)
    other = replace(TRIAL, lr=0.5, batch=8, momentum=0.9, model="mlp", partition={"shards": 2})
    assert np.array_equal(indices, select_validation(other, DIGITS, 1001))
    assert len(np.intersect1d(indices, select_validation(TRIAL, DIGITS, 1002))) < 50  # expected overlap: 14 of 144


def test_batches_exclude_validation_samples() -> None:
    trial = Objective(TRIAL, 4, 1001)
    indices = select_validation(TRIAL, DIGITS, 1001)
    assert np.array_equal(trial.data.test_inputs, DIGITS.train_inputs[indices])
    assert np.array_equal(trial.data.test_labels, DIGITS.train_labels[indices])
    seen = {int(index) for batches in trial._batches for step in range(100) for index in batches[step]}
    assert len(seen) == 1438 - 144 and seen.isdisjoint(indices.tolist())


def test_batch_norm_statistics_exclude_validation_samples() -> None:
    trial = Objective(replace(TRIAL, model="resnet20-bn"), 4, 1001)
    before = trial.recalibrate(trial.initial)
    inputs = trial.data.train_inputs.copy()
    inputs[select_validation(TRIAL, DIGITS, 1001)] = (
        16 - inputs[select_validation(TRIAL, DIGITS, 1001)]
    )  # invert the images
    trial.data = replace(trial.data, train_inputs=inputs)
    assert before and all(map(torch.equal, before, trial.recalibrate(trial.initial)))


def test_regular_run_uses_full_training_and_test_sets() -> None:
    run = Objective(replace(TRIAL, validation=0.0), 4, 1)
    assert sum(map(len, run.parts)) == 1438
    assert np.array_equal(run.data.test_inputs, DIGITS.test_inputs)


def make_grouped_dataset(sizes: list[int]) -> Dataset:
    """Build a shuffled dataset with the given group sizes. Each sample's only feature is its index."""
    groups = np.random.default_rng(0).permutation(np.repeat(np.arange(len(sizes), dtype=np.int32), sizes))
    inputs = np.arange(len(groups), dtype=np.float32)[:, None]
    return Dataset(inputs, np.zeros(len(groups), np.uint8), inputs[:3], np.zeros(3, np.uint8), groups, groups[:3])


def test_split_is_stratified_by_group() -> None:
    data = make_grouped_dataset([1, 2, 31, 66])
    trial = replace(TRIAL, partition="natural")
    for seed in range(20):
        indices = select_validation(trial, data, seed)
        assert data.train_groups is not None
        sizes = np.bincount(data.train_groups[indices], minlength=4)
        assert sizes.sum() == 10 and sizes[0] == 0 and sizes[1] <= 1
        assert abs(sizes[2] - 3.1) <= 1 and abs(sizes[3] - 6.6) <= 1
        parts = partition_dataset(trial, data, range(4), seed)
        assert min(map(len, parts)) > 0 and not np.isin(np.concatenate(parts), indices).any()


def test_validation_uses_noise_free_labels() -> None:
    """The loss at the optimum is 0 with noise-free labels and at least 0.125 with noisy ones."""
    trial = Objective(Workload("linear", "softmax", 16, 0.1, validation=0.1), 4, 1001)
    optimum = np.append(np.ones(20), 0).astype(np.float32)
    assert trial.strata.compute_scores(trial.evaluate(optimum, 0, 1000)).loss == pytest.approx(0, abs=1e-10)


def test_feasibility_accounts_for_validation_split() -> None:
    assert check_partition("digits", "iid", 1438) == ""
    assert check_partition("digits", "iid", 1438, validation=0.1).startswith(
        "digits has only 1294 samples for 1438 workers"
    )
    info = DatasetInfo(Modality.TABLE, (4,), 50, 52, lambda: DIGITS, min_class_size=1)  # 52 samples in 50 classes
    assert subtract_validation(info, "iid", 0.1).num_samples == 0
