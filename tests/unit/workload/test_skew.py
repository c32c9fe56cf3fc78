"""Unequal parts: every sample has one owner, nobody is without, and the parts are as unequal as was asked for."""

from __future__ import annotations

import hashlib

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.run import Partition
from testbed.workload.datasets.registry import DATASETS, load
from testbed.workload.partition.class_counts import partition_fault
from testbed.workload.partition.iid import Indices, iid
from testbed.workload.partition.non_iid import Labels, split

SORTED = np.repeat(np.arange(10, dtype=np.uint8), 600)
PARTITIONS: st.SearchStrategy[Partition] = st.one_of(
    st.just("iid"),
    st.floats(0.001, 1e6).map(lambda alpha: {"dirichlet": alpha}),
    st.integers(1, 9).map(lambda each: {"shards": each}),
    st.integers(1, 10).map(lambda each: {"classes": each}),
    st.floats(0.01, 10).map(lambda sigma: {"quantity": sigma}),
)


def counts(labels: Labels, parts: list[Indices]) -> np.ndarray:
    """Samples by worker and label."""
    return np.array([np.bincount(labels[part], minlength=10) for part in parts])


@given(PARTITIONS, st.integers(1, 1500), st.integers(0, 2**32))
def test_whatever_fits_gives_every_sample_one_owner_and_nobody_nothing(
    partition: Partition, workers: int, seed: int
) -> None:
    labels = load("digits").train_labels
    if partition_fault("digits", partition, workers):
        return
    parts = split(partition, labels, workers, seed)
    assert len(parts) == workers and min(map(len, parts)) > 0
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(len(labels)))
    again = split(partition, labels, workers, seed)
    assert all(map(np.array_equal, parts, again))


@pytest.mark.parametrize("partition", ["iid", {"dirichlet": 0.1}, {"shards": 2}, {"classes": 2}, {"quantity": 1.0}])
def test_another_seed_gives_other_parts(partition: Partition) -> None:
    one, other = (split(partition, SORTED, 8, seed) for seed in (1, 2))
    assert not all(map(np.array_equal, one, other))


def test_iid_parts_are_those_of_all_earlier_results() -> None:
    parts = split("iid", SORTED, 7, 3)
    assert all(map(np.array_equal, parts, iid(SORTED, 7, 3)))
    digest = hashlib.sha256(np.concatenate(parts).astype("<i8").tobytes()).hexdigest()
    assert digest[:16] == "91e5fece2dfd1c03"


@pytest.mark.parametrize("alpha", [0.1, 1.0, 10.0])
def test_dirichlet_parts_are_as_concentrated_as_the_distribution(alpha: float) -> None:
    # Two samples of one worker have the same label with probability sum E[q_k^2] = (alpha + 1) / (10 alpha + 1).
    # With a thousand workers, few of them find a label used up.
    labels = np.repeat(np.arange(10, dtype=np.uint8), 6000)
    held = counts(labels, split({"dirichlet": alpha}, labels, 1000, 1))
    assert set(held.sum(axis=1)) == {60}
    alike = (held * (held - 1)).sum() / (1000 * 60 * 59)
    assert alike == pytest.approx((alpha + 1) / (10 * alpha + 1), rel=0.08)


@pytest.mark.parametrize(("workers", "each"), [(8, 2), (5, 2), (10, 1), (32, 3), (1, 10)])
def test_exactly_so_many_classes_each_equally_shared(workers: int, each: int) -> None:
    held = counts(SORTED, split({"classes": each}, SORTED, workers, 4))
    assert set((held > 0).sum(axis=1)) == {each}
    holders = (held > 0).sum(axis=0)
    assert holders.max() - holders.min() <= 1
    assert all(np.ptp(column[column > 0]) <= 1 for column in held.T)


def test_two_shards_hold_two_labels_and_equal_amounts() -> None:
    # 20 shards of 300 samples, so none crosses from one label to the next.
    held = counts(SORTED, split({"shards": 2}, SORTED, 10, 1))
    assert set(held.sum(axis=1)) == {600} and set(held.ravel()) <= {0, 300, 600}


def test_amounts_are_lognormal_and_never_below_a_tenth_of_an_even_share() -> None:
    labels = np.zeros(1_000_000, np.uint8)
    sizes = np.array([len(part) for part in split({"quantity": 1.0}, labels, 1000, 1)])
    assert sizes.min() >= 100
    assert np.log(sizes - 100).std() == pytest.approx(1.0, rel=0.1)  # 2.2 % is one sigma


@pytest.mark.parametrize("name", DATASETS)
def test_what_is_promised_of_a_data_set_holds(name: str) -> None:
    source = DATASETS[name]
    if source.missing():
        pytest.skip(source.missing())
    data = load(name)
    assert len(data.train_inputs) == len(data.train_labels) == source.samples
    if source.rarest:  # every sample has a class of its own
        amounts = np.bincount(data.train_labels)
        assert (len(amounts), amounts.min()) == (source.classes, source.rarest)
    if source.groups:
        assert np.array_equal(np.unique(data.train_groups), np.arange(source.groups))
