"""The live engine against the virtual one: the same run in guests whose clock jumps and does not."""

from __future__ import annotations

import json
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.virtual.real_time import run_live
from testbed.record.run_dir import RunFolder
from testbed.runner.loading import read_single
from tests.virtual.small import carry_out

MARGIN = 0.05
"""share by which a round may take longer or shorter in real time."""
LIMIT = 200
"""seconds of the machine; a quiet one needs fewer than 60."""
EXPERIMENT = """
network:
  preset: star
  workers: 2
  links: {rate: 8 Mbit/s, rtt: 60 ms, queue: 100 kB}
  tcp: {slow_start_after_idle: false}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1, payload: 60 kB}
compute: {step: 200 ms}
algorithms: [ssgd]
seeds: [1]
horizon: {time: 10 s, evaluate_every: 1 s, target: 80 %}
fidelity: {flows: 1}
"""


def round_time(folder: RunFolder) -> float:
    """Mean seconds from one model of the server to the next, once TCP has found its window."""
    assert folder.failure is None, folder.failure
    messages = pd.read_parquet(folder.table("messages"))
    sent = messages[(messages["tag"] == "model") & (messages["target"] == "w1")].set_index("version")["sent"]
    return float((sent.iloc[-1] - sent[3]) / (sent.index[-1] - 3))


def test_a_round_takes_as_long_in_real_time_as_in_virtual_time(kernel: Path, tmp_path: Path) -> None:
    file = tmp_path / "both.yaml"
    file.write_text(EXPERIMENT)
    (virtual,), _ = carry_out(kernel, tmp_path, read_single(file, "virtual")[1])
    run_live(kernel, file, tmp_path, LIMIT)
    live = RunFolder.of(tmp_path, read_single(file, "live")[1][0])

    # A step, and both ways 30 ms and 42 segments at 8 Mbit/s, of which the last bundles may come early.
    assert round_time(virtual) == pytest.approx(0.2 + 2 * (0.030 + 42 * 1514 * 8 / 8e6), rel=0.03)
    assert round_time(live) == pytest.approx(round_time(virtual), rel=MARGIN)

    found = json.loads((live.path / "fidelity.json").read_text())
    trips = {(trip["source"], trip["target"]): trip["measured"] for trip in found["round_trips"]}
    assert trips["server", "w1"] == pytest.approx(0.060, abs=0.002)  # which only netem can have made
    assert trips["w1", "w2"] == pytest.approx(0.120, abs=0.002)
    assert found["punctuality"]["steps"] >= 2 * 20
