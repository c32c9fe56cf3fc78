"""Tests for payload sizes and compression costs over real sockets, and for the related warnings."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.text.costs import describe_zero_costs
from testbed.analysis.text.setup import format_setup
from testbed.network.model import Channel
from testbed.record import load
from testbed.record.results import Results
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, Workload
from testbed.spec.throughput import Compression
from tests.support.result_warnings import list_warnings
from tests.support.small_runs import make_small_run, run_virtual, star

pytestmark = pytest.mark.exhaustive

WORKLOAD = Workload("digits", "softmax", 16, 0.1, clip=0.5, payload=4_000_000, payload_shapes=((1000, 1000),))
"""At rank 2, each factor of the payload model has 8,000 bytes. The trained model's have 80 and, with biases, 552."""


def run_powersgd(kernel: Path, root: Path, workload: Workload, compute: Compute) -> Results:
    network = star(*[Channel(40e6, 0.002)] * 2)
    run = make_small_run("powersgd", workload=workload, compute=compute, network=network, horizon=Horizon(2, 1, 0.8))
    (run_dir,), _ = run_virtual(kernel, root, [run])
    assert run_dir.failure is None, run_dir.failure
    return load(root / run.experiment)


def test_sizes_and_times_follow_payload_model(kernel: Path, tmp_path: Path) -> None:
    compute = Compute(0.02, compression=Compression(low_rank=8 * 80e6), aggregation=8 * 1e6)
    results = run_powersgd(kernel, tmp_path, WORKLOAD, compute)
    assert set(results.messages["bytes"]) == {8000 / 2 + 64}
    seconds = (results.spans["end"] - results.spans["start"]).groupby(results.spans["phase"]).median()
    assert seconds[["compress", "aggregate"]].tolist() == pytest.approx([0.05, 0.004], abs=2e-4)
    assert "low_rank at 80 MB/s and aggregation at 1 MB/s" in format_setup(results)
    assert "for compression (quantisation, top_k, dct) (see" in describe_zero_costs(results)[0]
    assert list_warnings(results) == []


def test_warns_about_messages_above_scaled_size(kernel: Path, tmp_path: Path) -> None:
    results = run_powersgd(kernel, tmp_path, replace(WORKLOAD, scale=0.02), Compute(0.02))
    assert any(f"(PowerSGD {(160 + 552) / 320:.1f}x)" in line for line in list_warnings(results))
    assert describe_zero_costs(results)[0].startswith("zero time is charged for compression and aggregation")


def test_warns_about_payload_without_shapes(kernel: Path, tmp_path: Path) -> None:
    results = run_powersgd(kernel, tmp_path, replace(WORKLOAD, payload=26_000, payload_shapes=()), Compute(0.02))
    assert set(results.messages["bytes"]) == {10 * 80 / 2 + 64, 10 * 552 / 2 + 64}
    assert any("not the payload's (PowerSGD)" in line for line in list_warnings(results))
