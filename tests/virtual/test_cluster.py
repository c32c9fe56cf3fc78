"""Tests that guests on a cluster are pinned to distinct cores and reproduce local results."""

import os
from contextlib import suppress
from pathlib import Path

import pytest

from testbed.record.run_dir import RunDir
from tests.support.cli import run_cli
from tests.support.dask_cluster import ClusterCommand, DaskCluster, dask_cluster
from tests.support.guest import assert_equal_records
from tests.support.orphans import list_children, read_cmdline, wait_until
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.serial

EXPERIMENT = """
network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1, 2]
horizon: {time: 8 s, evaluate_every: 1 s, target: 10%}
"""


def find_guests(cluster: DaskCluster) -> list[int]:
    """Return the PID of each guest kernel. Its launcher has the same arguments before it sets the affinity."""
    pids = [child for task in cluster.list_tasks() for child in list_children(task)]
    guests = []
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):  # a short-lived child has exited
            cmdline = read_cmdline(pid)
            if "umid=guest" in cmdline and "--cpu" not in cmdline:
                guests.append(pid)
    return guests


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="requires two cores")
def test_parallel_guests(kernel: Path, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    with dask_cluster(tmp_path / "dask", workers=2) as cluster:
        process = ClusterCommand(tmp_path, cluster.address)
        assert wait_until(lambda: len(find_guests(cluster)) == 2, TIMEOUT)
        cores = [os.sched_getaffinity(guest) for guest in find_guests(cluster)]
        warning = "The untrained model meets the target (test accuracy 17.5%); use a harder target or another metric\n"
        assert process.wait()[0::2] == (0, warning)
    assert [len(core) for core in cores] == [1, 1] and cores[0] != cores[1]
    assert run_cli(tmp_path, "run", "x.yaml", "--results", "here").returncode == 0
    for seed in (1, 2):
        remote, local = (RunDir(tmp_path / name / "x" / "ssgd" / f"seed={seed}") for name in ("results", "here"))
        assert_equal_records(remote, local)
