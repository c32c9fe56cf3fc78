"""Results do not depend on unrelated directories in the Python environment, or on the memory layout."""

import sys

import pandas as pd
import pytest

from testbed.spec.run import Container
from tests.support.cli import run_without_report
from tests.support.guest import assert_equal_records
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive

ALGORITHM = """
import mmap

from testbed.api import Algorithm


class Ring(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        successor = node.workers[(node.rank + 1) % len(node.workers)]
        for _ in range({num_mappings}):
            mmap.mmap(-1, 4096, mmap.MAP_PRIVATE).close()
        await node.send(successor, "model", model)
        await node.recv("model")
        node.snapshot(model, 1)
        await node.sleep(2)
"""
EXPERIMENT = """
network: {preset: mesh, workers: 4, link: {bandwidth: 100 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [./plain.py, ./mapping.py]
horizon: {time: 1 s, evaluate_every: 1 s, target: 80%}
engine: virtual
"""


def test_extra_site_packages_do_not_change_results(kernel, tmp_path, monkeypatch):
    """Each directory adds lookups to every import and a bind mount to every container."""
    run = make_small_run("ssgd", container=Container(""))
    (baseline,), _ = run_virtual(kernel, tmp_path / "baseline", [run])

    extra_dirs = [tmp_path / str(index) / "site-packages" for index in range(3)]
    for directory in extra_dirs:
        directory.mkdir(parents=True)
    monkeypatch.setattr(sys, "path", [*map(str, extra_dirs), *sys.path])
    (modified,), _ = run_virtual(kernel, tmp_path / "modified", [run])
    assert_equal_records(baseline, modified)


def test_mapping_memory_does_not_delay_packets(kernel, tmp_path):
    """Python's allocator maps memory at moments that depend on the installation."""
    (tmp_path / "plain.py").write_text(ALGORITHM.format(num_mappings=0))
    (tmp_path / "mapping.py").write_text(ALGORITHM.format(num_mappings=10))
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr

    plain = pd.read_parquet(tmp_path / "results/x/plain/seed=1/messages.parquet")
    mapping = pd.read_parquet(tmp_path / "results/x/mapping/seed=1/messages.parquet")
    assert len(plain) == 4
    pd.testing.assert_frame_equal(plain, mapping, check_exact=True)
