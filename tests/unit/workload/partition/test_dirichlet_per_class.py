"""Tests for the partition that divides each class among the workers."""

from dataclasses import replace

import numpy as np
import pytest

from testbed.network.model import Channel
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import load_dataset
from testbed.workload.partition.class_counts import check_filled_parts, check_partition
from testbed.workload.partition.dirichlet_per_class import draw_class_counts
from testbed.workload.partition.shards import partition_dataset
from tests.support.small_runs import make_small_run, star


def make_run(alpha: float, seed: int = 1) -> RunSpec:
    run = make_small_run(seed=seed)
    return replace(run, workload=replace(run.workload, data="digits", partition={"dirichlet_per_class": alpha}))


def test_one_class_follows_the_dirichlet_distribution() -> None:
    """A share among n workers has the variance (n - 1) / (n^2 (n alpha + 1))."""
    shares = [draw_class_counts([10**9], [1] * 4, seed, 2.0)[0] / 10**9 for seed in range(500)]
    assert np.var(shares) == pytest.approx(3 / (16 * 9), rel=0.1)


@pytest.mark.parametrize("seed", range(5))
def test_worker_with_the_mean_size_gets_no_further_class(seed: int) -> None:
    counts, is_filled = draw_class_counts([5000] * 10, [1] * 8, seed, 0.1)
    is_full = counts.cumsum(axis=1)[:, :-1] >= 50_000 / 8
    assert not is_filled and is_full.any()
    assert not counts[:, 1:][is_full].any()


@pytest.mark.parametrize(
    ("totals", "num_workers", "minimum"), [([500, 500], 20, 10), ([75, 75], 10, 8), ([7, 3], 10, 1), ([900], 3, 10)]
)
def test_fills_the_smallest_workers_if_no_draw_passes(totals: list[int], num_workers: int, minimum: int) -> None:
    counts, is_filled = draw_class_counts(totals, [1] * num_workers, 1, 1e-5)
    assert is_filled
    assert counts.sum(axis=1).min() == minimum
    assert counts.min() >= 0 and counts.sum(axis=0).tolist() == totals


def test_every_worker_of_a_large_site_gets_its_minimum() -> None:
    workload = replace(make_run(0.001).workload, partition_by="site")
    sites = [0] * 40 + list(range(1, 12))
    assert not check_partition("digits", workload.partition, 12, site_size=40)
    parts = partition_dataset(workload, load_dataset("digits"), sites, 1)
    assert min(map(len, parts)) == 10
    assert sorted(np.concatenate(parts)) == list(range(1438))


def test_note_names_the_filled_seeds() -> None:
    """Ten nearly undivided classes cannot supply 30 workers."""
    network = star(*[Channel(10e6, 0.01)] * 30)
    (note,) = check_filled_parts([replace(make_run(0.001, seed), network=network) for seed in (2, 5)])
    assert note.severity == "note" and "10 samples (seeds 2, 5)" in note.text
    assert not list(check_filled_parts([replace(make_run(100.0), network=network)]))
