"""Parts by who samples come from, and parts of whole sites."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.run import Workload
from testbed.workload.datasets.base import Data
from testbed.workload.datasets.registry import load
from testbed.workload.partition.class_counts import partition_fault
from testbed.workload.partition.shards import natural, worker_parts

DIGITS = load("digits")


@given(st.integers(1, 30), st.integers(0, 100), st.integers(0, 1000))
def test_whole_groups_go_to_one_worker_each(holders: int, more: int, seed: int) -> None:
    groups = np.random.default_rng(seed).permutation(np.repeat(np.arange(holders + more, dtype=np.int32), 3))
    parts = natural(groups, holders, seed)
    owners = [set(groups[part]) for part in parts]
    assert sum(map(len, owners)) == holders + more == len(set().union(*owners))
    assert max(map(len, owners)) - min(map(len, owners)) <= 1
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(len(groups)))


def test_workers_of_a_site_share_what_the_site_holds() -> None:
    """Three sites of 1, 2 and 4 workers, two classes each: equal amounts for sites, the same classes within one."""
    sites = [0, 1, 2, 2, 1, 2, 2]
    by_site = Workload("digits", "mlp", 16, 0.1, partition={"classes": 4}, partition_by="site")
    parts = worker_parts(by_site, DIGITS, sites, seed=1)
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(1438))
    whole = {site: np.concatenate([parts[rank] for rank in range(7) if sites[rank] == site]) for site in range(3)}
    alone = worker_parts(Workload("digits", "mlp", 16, 0.1, partition={"classes": 4}), DIGITS, range(3), seed=1)
    for site, part in enumerate(alone):
        assert np.array_equal(np.sort(whole[site]), part)
    assert len(set(DIGITS.train_labels[parts[1]])) == len(set(DIGITS.train_labels[parts[4]])) == 4
    assert abs(len(parts[1]) - len(parts[4])) <= 1


def test_a_site_without_enough_samples_says_so() -> None:
    few = Data(np.zeros((3, 1)), np.arange(3, dtype=np.uint8), np.zeros((3, 1)), np.arange(3, dtype=np.uint8))
    with pytest.raises(ValueError, match="fewer samples than it has workers; use fewer workers"):
        worker_parts(Workload("x", "mlp", 16, 0.1, partition_by="site"), few, [0, 0, 0, 1, 1], seed=1)


@pytest.mark.parametrize(
    ("data", "partition", "holders", "words"),
    [
        ("digits", "natural", 2, "digits has no groups to split by"),
        ("linear", "natural", 20, ""),
        ("linear", "natural", 21, "linear has 20 groups, too few for 21 workers; use fewer workers."),
        ("linear", {"dirichlet": 0.1}, 2, 'linear has no classes to split by; write "natural", "iid" or'),
        ("shakespeare", {"classes": 2}, 2, "shakespeare has no classes to split by"),
        ("shakespeare", {"quantity": 1.0}, 2, ""),
    ],
)
def test_what_a_data_set_cannot_be_split_by(data: str, partition: object, holders: int, words: str) -> None:
    found = partition_fault(data, partition, holders)  # type: ignore[arg-type]
    assert found == words if not words else words in found
