"""Tests for the validation splits of tuning trials."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch

from testbed.engines.inputs import collect_user_inputs
from testbed.record.provenance.collect import diff_provenance
from testbed.spec.run import Partition, Workload
from testbed.workload.datasets.base import Dataset, DatasetInfo, Modality
from testbed.workload.datasets.registry import get_dataset_info, load_dataset
from testbed.workload.objective import Objective
from testbed.workload.partition.class_counts import check_partition
from testbed.workload.partition.shards import partition_dataset
from testbed.workload.validation import select_validation, subtract_validation
from tests.support.result_factory import make_run_spec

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
    other = replace(TRIAL, lr=0.5, batch_size=8, momentum=0.9, model="mlp", partition={"shards": 2})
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
    assert before and all(map(torch.equal, before, trial.recalibrate(trial.initial), strict=True))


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
    info = DatasetInfo(Modality.TABLE, (4,), 50, 52, load=lambda: DIGITS, min_class_size=1)  # 52 samples in 50 classes
    assert subtract_validation(info, "iid", 0.1).num_samples == 0


LOADERS = """
import torch
from torch.utils.data import Dataset, Subset

class Constant(Dataset):
    def __init__(self, size, value, transform=None):
        self.size, self.value, self.transform = size, value, transform

    def __len__(self):
        return self.size

    def __getitem__(self, index):
        inputs = torch.full((2,), float(self.value))
        return self.transform(inputs) if self.transform else inputs, index % 2

def augment(inputs):
    return inputs + torch.rand(2)

def plain():
    return {"train": Subset(Constant(60, 1, augment), range(40)), "test": Constant(10, 3)}

def with_val():
    return plain() | {"val": Constant(300, 2)}

def without_test():
    return {"train": Constant(40, 1, augment), "val": Constant(10, 3)}

def val_is_test():
    return (splits := plain()) | {"val": splits["test"]}

def always_augmented():
    return plain() | {"test": Constant(10, 3, augment)}

def sites():
    sizes = {"train": 8, "val": 2, "test": 6}
    return {key: {"w1": Constant(size, 2), "w2": Constant(4, 2)} for key, size in sizes.items()}
"""


@pytest.fixture
def loaders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "loaders.py").write_text(LOADERS)
    return tmp_path / "loaders.py"


@pytest.mark.parametrize(
    ("loader", "num_trained", "num_scored", "value"),
    [("with_val", 40, 300, 2), ("plain", 36, 4, 1), ("without_test", 36, 4, 1), ("val_is_test", 36, 4, 1)],
)
def test_trials_are_scored_on_the_loaders_split_or_without_augmentation(
    loader: str, num_trained: int, num_scored: int, value: int, loaders: Path
) -> None:
    workload = replace(TRIAL, data=f"{loaders}:{loader}")
    trial, main = Objective(workload, 2, 1001), Objective(replace(workload, validation=0), 2, 1)
    inputs, labels = trial.reader.read_test(0, 1000)
    assert inputs.tolist() == [[value, value]] * num_scored and labels.tolist() == trial.data.test_labels.tolist()
    assert sum(map(len, trial.parts)) == num_trained and (trial.reader.read_sample()[0] > 1).all()  # still augmented
    assert main.reader.read_test(0, 1000)[0].tolist() == [[3, 3]] * 10
    assert not get_dataset_info(workload.data).random_validation


def test_remaining_augmentation_is_detected(loaders: Path) -> None:
    assert get_dataset_info(f"{loaders}:always_augmented").random_validation


def test_validation_split_keeps_its_sites(loaders: Path) -> None:
    trial = Objective(replace(TRIAL, data=f"{loaders}:sites", partition="natural"), 2, 1001)
    assert trial.strata.test_ids.tolist() == [0, 0, 1, 1, 1, 1] and sorted(map(len, trial.parts)) == [4, 8]


@pytest.mark.parametrize("edit", ["Constant(300, 5)", "plain()['test']", "[]"])
def test_changed_validation_split_affects_only_trials(edit: str, loaders: Path) -> None:
    runs = [replace(make_run_spec("ssgd", 1), workload=replace(TRIAL, data=f"{loaders}:with_val", validation=fraction))
            for fraction in (0.1, 0)]  # fmt: skip
    get_dataset_info(runs[0].workload.data)
    before = [collect_user_inputs(run) for run in runs]
    loaders.write_text(LOADERS.replace("Constant(300, 2)", edit))
    changes = [diff_provenance(old, collect_user_inputs(run)) for old, run in zip(before, runs, strict=True)]
    assert changes == [["the validation split loaders.py:with_val"], []]
