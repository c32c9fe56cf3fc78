"""Tests for non-IID partitions."""

import hashlib

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.run import Partition
from testbed.workload.datasets.registry import DATASETS, load_dataset
from testbed.workload.partition.class_counts import check_partition
from testbed.workload.partition.iid_sampling import Indices, split_iid
from testbed.workload.partition.non_iid import Labels, split_samples

SORTED_LABELS = np.repeat(np.arange(10, dtype=np.uint8), 600)
PARTITIONS: st.SearchStrategy[Partition] = st.one_of(
    st.just("iid"),
    st.floats(0.001, 1e6).map(lambda alpha: {"dirichlet": alpha}),
    st.floats(0.001, 1e6).map(lambda alpha: {"dirichlet_per_class": alpha}),
    st.integers(1, 9).map(lambda per_worker: {"shards": per_worker}),
    st.integers(1, 10).map(lambda per_worker: {"classes": per_worker}),
    st.floats(0.01, 10).map(lambda sigma: {"quantity": sigma}),
)


def count_labels(labels: Labels, parts: list[Indices]) -> np.ndarray:
    """Count samples by worker and label."""
    return np.array([np.bincount(labels[part], minlength=10) for part in parts])


@given(PARTITIONS, st.integers(1, 1500), st.integers(0, 2**32))
@pytest.mark.slow
def test_feasible_partition_is_complete_and_nonempty(partition: Partition, workers: int, seed: int) -> None:
    labels = load_dataset("digits").train_labels
    if check_partition("digits", partition, workers):
        return
    parts = split_samples(partition, labels, workers, seed)
    assert len(parts) == workers and min(map(len, parts)) > 0
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(len(labels)))
    repeated = split_samples(partition, labels, workers, seed)
    assert all(map(np.array_equal, parts, repeated, strict=True))


@pytest.mark.parametrize("partition", ["iid", {"dirichlet": 0.1}, {"shards": 2}, {"classes": 2}, {"quantity": 1.0}])
def test_partition_depends_on_seed(partition: Partition) -> None:
    first, second = (split_samples(partition, SORTED_LABELS, 8, seed) for seed in (1, 2))
    assert not all(map(np.array_equal, first, second, strict=True))


def test_iid_partition_is_stable_across_versions() -> None:
    parts = split_samples("iid", SORTED_LABELS, 7, 3)
    assert all(map(np.array_equal, parts, split_iid(SORTED_LABELS, 7, 3), strict=True))
    digest = hashlib.sha256(np.concatenate(parts).astype("<i8").tobytes()).hexdigest()
    assert digest[:16] == "91e5fece2dfd1c03"


@pytest.mark.parametrize("alpha", [0.1, 1.0, 10.0])
def test_dirichlet_concentration(alpha: float) -> None:
    # Two samples of one worker have the same label with probability sum E[q_k^2] = (alpha + 1) / (10 alpha + 1).
    # With 1,000 workers, label exhaustion has little effect.
    labels = np.repeat(np.arange(10, dtype=np.uint8), 6000)
    histogram = count_labels(labels, split_samples({"dirichlet": alpha}, labels, 1000, 1))
    assert set(histogram.sum(axis=1)) == {60}
    collision_rate = (histogram * (histogram - 1)).sum() / (1000 * 60 * 59)
    assert collision_rate == pytest.approx((alpha + 1) / (10 * alpha + 1), rel=0.08)


@pytest.mark.parametrize(("workers", "per_worker"), [(8, 2), (5, 2), (10, 1), (32, 3), (1, 10)])
def test_classes_per_worker(workers: int, per_worker: int) -> None:
    histogram = count_labels(SORTED_LABELS, split_samples({"classes": per_worker}, SORTED_LABELS, workers, 4))
    assert set((histogram > 0).sum(axis=1)) == {per_worker}
    owners = (histogram > 0).sum(axis=0)
    assert owners.max() - owners.min() <= 1
    assert all(np.ptp(column[column > 0]) <= 1 for column in histogram.T)


def test_two_shards_per_worker() -> None:
    # 20 shards of 300 samples, so no shard spans two labels.
    histogram = count_labels(SORTED_LABELS, split_samples({"shards": 2}, SORTED_LABELS, 10, 1))
    assert set(histogram.sum(axis=1)) == {600} and set(histogram.ravel()) <= {0, 300, 600}


def test_quantity_skew_is_lognormal_with_floor() -> None:
    labels = np.zeros(1_000_000, np.uint8)
    sizes = np.array([len(part) for part in split_samples({"quantity": 1.0}, labels, 1000, 1)])
    assert sizes.min() >= 100
    assert np.log(sizes - 100).std() == pytest.approx(1.0, rel=0.1)  # the standard error is 2.2%


@pytest.mark.parametrize("name", DATASETS)
def test_dataset_matches_metadata(name: str) -> None:
    info = DATASETS[name]
    if info.check():
        pytest.skip(info.check())
    data = load_dataset(name)
    assert len(data.train_inputs) == len(data.train_labels) == info.num_samples
    if info.min_class_size:  # classification dataset
        class_sizes = np.bincount(data.train_labels)
        assert (len(class_sizes), class_sizes.min()) == (info.num_classes, info.min_class_size)
    if info.num_groups:
        assert np.array_equal(np.unique(data.train_groups), np.arange(info.num_groups))
