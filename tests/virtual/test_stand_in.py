"""A small model that weighs as much as a large one: padded, and with payload and rates scaled together."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Channel
from testbed.network.scaling import scaled_network
from testbed.record.run_dir import RunFolder
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, Workload
from tests.virtual.small import carry_out, small, star

PAYLOAD = 20_000_000
RATE, DELAY = 40e6, 0.010
SCALES = (1.0, 0.1, 0.025)


@pytest.fixture(scope="module")
def folders(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[float, RunFolder]:
    """FedAvg on three equal links, in full, at a tenth and at a fortieth."""
    runs = []
    for scale in SCALES:
        load = Workload("digits", "softmax", 16, 0.1, payload=PAYLOAD, scale=scale)
        network = scaled_network(star(*[Channel(RATE, DELAY)] * 3), scale)
        run = small("fedavg", workload=load, network=network, compute=Compute(0.02), horizon=Horizon(80, 20, 0.8))
        runs.append(replace(run, algorithm=replace(run.algorithm, label=f"at-{scale:g}")))
    done, _ = carry_out(kernel, tmp_path_factory.mktemp("results"), runs)
    for folder in done:
        assert folder.failure is None, folder.failure
    return dict(zip(SCALES, done, strict=True))


def round_time(folder: RunFolder) -> float:
    """Seconds from one round of w1 to the next, on average."""
    spans = pd.read_parquet(folder.table("spans"))
    begun = spans[(spans["node"] == "w1") & (spans["phase"] == "compute")]["start"].to_numpy()
    assert len(begun) >= 8
    return float(begun[-1] - begun[0]) / (len(begun) - 1)


def test_a_round_takes_the_model_s_weight_there_and_back(folders: dict[float, RunFolder]) -> None:
    """Frames of 1514 bytes carry 1448; 10 steps of 20 ms; 20 ms of round trip, and windows that open."""
    expected = 2 * 8 * PAYLOAD * 1514 / 1448 / RATE + 0.2
    assert round_time(folders[1.0]) == pytest.approx(expected, rel=0.03)


@pytest.mark.parametrize("scale", SCALES[1:])
def test_scaled_rounds_take_as_long_as_padded_ones(folders: dict[float, RunFolder], scale: float) -> None:
    assert round_time(folders[scale]) == pytest.approx(round_time(folders[1.0]), rel=0.02)


@pytest.mark.parametrize("scale", SCALES)
def test_the_record_has_what_was_sent(folders: dict[float, RunFolder], scale: float) -> None:
    messages = pd.read_parquet(folders[scale].table("messages"))
    vectors = messages[messages["bytes"] > 1000]["bytes"]
    assert set(vectors - round(PAYLOAD * scale)) <= set(range(40, 100))  # header, tag and meta
