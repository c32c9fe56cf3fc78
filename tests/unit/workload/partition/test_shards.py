"""Tests for partitioning by group and by site."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.runner.loading import read_experiment
from testbed.spec.run import Workload
from testbed.workload.datasets.base import Dataset
from testbed.workload.datasets.registry import load_dataset
from testbed.workload.objective import Objective
from testbed.workload.partition.class_counts import check_partition
from testbed.workload.partition.shards import partition_dataset, split_by_group

DIGITS = load_dataset("digits")


@given(st.integers(1, 30), st.integers(0, 100), st.integers(0, 1000))
def test_natural_partition_keeps_groups_intact(num_parts: int, extra: int, seed: int) -> None:
    groups = np.random.default_rng(seed).permutation(np.repeat(np.arange(num_parts + extra, dtype=np.int32), 3))
    parts = split_by_group(groups, num_parts, seed)
    group_sets = [set(groups[part]) for part in parts]
    assert sum(map(len, group_sets)) == num_parts + extra == len(set().union(*group_sets))
    assert max(map(len, group_sets)) - min(map(len, group_sets)) <= 1
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(len(groups)))


def test_site_part_is_divided_among_workers() -> None:
    """Sites of 1, 2 and 4 workers get four classes each, and workers at a site have the same classes."""
    sites = [0, 1, 2, 2, 1, 2, 2]
    by_site = Workload("digits", "mlp", 16, 0.1, partition={"classes": 4}, partition_by="site")
    parts = partition_dataset(by_site, DIGITS, sites, seed=1)
    assert np.array_equal(np.sort(np.concatenate(parts)), np.arange(1438))
    site_parts = {site: np.concatenate([parts[rank] for rank in range(7) if sites[rank] == site]) for site in range(3)}
    expected = partition_dataset(Workload("digits", "mlp", 16, 0.1, partition={"classes": 4}), DIGITS, range(3), seed=1)
    for site, part in enumerate(expected):
        assert np.array_equal(np.sort(site_parts[site]), part)
    assert len(set(DIGITS.train_labels[parts[1]])) == len(set(DIGITS.train_labels[parts[4]])) == 4
    assert abs(len(parts[1]) - len(parts[4])) <= 1


def test_rejects_site_with_too_few_samples() -> None:
    dataset = Dataset(np.zeros((3, 1)), np.arange(3, dtype=np.uint8), np.zeros((3, 1)), np.arange(3, dtype=np.uint8))
    with pytest.raises(ValueError, match="fewer samples than workers; use fewer workers"):
        partition_dataset(Workload("x", "mlp", 16, 0.1, partition_by="site"), dataset, [0, 0, 0, 1, 1], seed=1)


@pytest.mark.parametrize(
    ("data", "partition", "num_parts", "message"),
    [
        ("digits", "natural", 2, "digits has no groups to split by"),
        ("linear", "natural", 20, ""),
        ("linear", "natural", 21, "linear has 20 groups, too few for 21 workers; use fewer workers."),
        ("linear", {"dirichlet": 0.1}, 2, 'linear has no classes to split by; use "natural", "iid" or'),
        ("shakespeare", {"classes": 2}, 2, "shakespeare has no classes to split by"),
        ("shakespeare", {"quantity": 1.0}, 2, ""),
    ],
)
def test_partition_feasibility(data: str, partition: object, num_parts: int, message: str) -> None:
    error = check_partition(data, partition, num_parts)  # type: ignore[arg-type]
    assert error == message if not message else message in error


def test_a_plan_may_have_more_workers_than_its_stand_in_task_has_samples(tmp_path) -> None:
    (tmp_path / "plan.yaml").write_text("""
        network: {preset: star, workers: 1500, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
        workload: {parameters: 1B, precision: bf16}
        compute: {step: 2 s}
        algorithms: [fedavg]
    """)
    (run,) = read_experiment(tmp_path / "plan.yaml").runs
    objective = Objective.from_run(run)
    assert len(objective.parts) == 1500 > len(objective.data.train_labels)
    gradient, _ = objective.gradient(objective.initial, 1499, 0)
    assert np.isfinite(gradient).all() and gradient.any()
