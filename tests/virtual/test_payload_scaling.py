"""Tests for emulating a large payload with a small model, by padding and by scaling payload and bandwidth."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Channel
from testbed.network.scaling import scale_network
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, Workload
from tests.support.small_runs import make_small_run, run_virtual, star

pytestmark = pytest.mark.exhaustive

PAYLOAD = 20_000_000
RATE, DELAY = 40e6, 0.010
SCALES = (1.0, 0.1, 0.025)


@pytest.fixture(scope="module")
def finished_runs(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[float, RunDir]:
    """FedAvg runs on three identical links, by scale factor."""
    runs = []
    for scale in SCALES:
        workload = Workload("digits", "softmax", 16, 0.1, payload=PAYLOAD, scale=scale)
        network = scale_network(star(*[Channel(RATE, DELAY)] * 3), scale)
        run = make_small_run(
            "fedavg", workload=workload, network=network, compute=Compute(0.02), horizon=Horizon(80, 20, 0.8)
        )
        runs.append(replace(run, algorithm=replace(run.algorithm, label=f"at-{scale:g}")))
    run_dirs, _ = run_virtual(kernel, tmp_path_factory.mktemp("results"), runs)
    for run_dir in run_dirs:
        assert run_dir.failure is None, run_dir.failure
    return dict(zip(SCALES, run_dirs, strict=True))


def measure_round_time(run_dir: RunDir) -> float:
    """Return the mean round duration of w1 in seconds."""
    spans = pd.read_parquet(run_dir.table_path("spans"))
    starts = spans[(spans["node"] == "w1") & (spans["phase"] == "compute")]["start"].to_numpy()
    assert len(starts) >= 8
    return float(starts[-1] - starts[0]) / (len(starts) - 1)


def test_round_time_matches_payload_size(finished_runs: dict[float, RunDir]) -> None:
    """A 1514-byte frame carries 1448 bytes, and 10 steps take 0.2 s. The tolerance covers the RTT and slow start."""
    expected = 2 * 8 * PAYLOAD * 1514 / 1448 / RATE + 0.2
    assert measure_round_time(finished_runs[1.0]) == pytest.approx(expected, rel=0.03)


@pytest.mark.parametrize("scale", SCALES[1:])
def test_scaling_preserves_round_time(finished_runs: dict[float, RunDir], scale: float) -> None:
    assert measure_round_time(finished_runs[scale]) == pytest.approx(measure_round_time(finished_runs[1.0]), rel=0.02)


@pytest.mark.parametrize("scale", SCALES)
def test_records_scaled_message_sizes(finished_runs: dict[float, RunDir], scale: float) -> None:
    messages = pd.read_parquet(finished_runs[scale].table_path("messages"))
    vectors = messages[messages["bytes"] > 1000]["bytes"]
    assert set(vectors - round(PAYLOAD * scale)) <= set(range(40, 100))  # header, tag and meta
