"""Guests on a cluster: the same records as here, and a core for each although no command knows the other's."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from testbed.record.run_dir import RunFolder
from tests.support.cli import command
from tests.support.dask_cluster import ClusterCommand, DaskCluster, dask_cluster
from tests.support.orphans import children, command_line, wait_until
from tests.virtual.test_repeatable import assert_equal_records

EXPERIMENT = """
network: {preset: star, workers: 3, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1, 2]
horizon: {time: 8 s, evaluate_every: 1 s, target: 10 %}
"""


def guests(cluster: DaskCluster) -> list[int]:
    """The first process of each guest's kernel."""
    below = [child for errand in cluster.errands() for child in children(errand)]
    return [pid for pid in below if "umid=guest" in command_line(pid)]


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="there is one core for all")
def test_two_guests_side_by_side(kernel: Path, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    with dask_cluster(tmp_path / "dask", workers=2) as two:
        running = ClusterCommand(tmp_path, two.address)
        assert wait_until(lambda: len(guests(two)) == 2, 60)
        cores = [os.sched_getaffinity(guest) for guest in guests(two)]
        assert running.end()[0::2] == (0, "")
    assert [len(core) for core in cores] == [1, 1] and cores[0] != cores[1]
    assert command(tmp_path, "run", "x.yaml", "--results", "here").returncode == 0
    for seed in (1, 2):
        one, other = (RunFolder(tmp_path / name / "x" / "ssgd" / f"seed={seed}") for name in ("results", "here"))
        assert_equal_records(one, other)
