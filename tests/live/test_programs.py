"""Tests that computation and communication of user programs overlap equally on the live and virtual engines."""

from __future__ import annotations

import statistics
from pathlib import Path

import pytest

from testbed.record import load_results
from tests.support.cli import VENV_PATH, run_cli
from tests.support.program_outages import check_nat, check_outages, run_outages

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 40 Mbit/s, rtt: 0 ms}}
compute: {step: 400 ms}
programs: {overlapping: python train.py ddp, sequential: python train.py}
horizon: {time: 30 s, target: 99%}
"""
TRAIN = """
import json, sys, time, torch, torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel
dist.init_process_group("gloo")
model = torch.nn.Sequential(*[torch.nn.Linear(300, 300) for _ in range(8)])
trained = DistributedDataParallel(model, bucket_cap_mb=0.4) if "ddp" in sys.argv else model
for step in range(9):
    start = time.monotonic()
    trained(torch.randn(8, 300)).square().mean().backward()
    if trained is model:
        dist.all_reduce(torch.cat([param.grad.flatten() for param in model.parameters()]))
    if dist.get_rank() == 0:
        print("metric:", json.dumps({"step_time": time.monotonic() - start}))
"""


def test_step_time_matches_virtual_engine(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "train.py").write_text(TRAIN)
    seconds = {}
    for engine, name in (("virtual", "x"), ("live", "x-live")):
        result = run_cli(tmp_path, "run", "x.yaml", "--engine", engine, PATH=VENV_PATH)
        assert result.returncode == 0, result.stderr
        notes = load_results(tmp_path / "results", name).notes
        durations = notes[notes["name"] == "step_time"].groupby("algorithm")["value"]
        seconds[engine] = durations.apply(statistics.median).to_dict()
    # Sending 2.9 MB at 40 Mbit/s takes 0.6 s. It starts after the 0.4 s step, or after a third of it with overlap.
    assert seconds["virtual"] == {"overlapping": pytest.approx(0.8, abs=0.1), "sequential": pytest.approx(1.0, abs=0.1)}
    assert seconds["live"] == pytest.approx(seconds["virtual"], rel=0.12)  # allow for a busy machine


def test_every_kind_of_outage_and_nat(tmp_path: Path) -> None:
    lines = run_outages(tmp_path, "live")
    check_outages(tmp_path, lines, tolerance=0.4)
    check_nat(lines)
