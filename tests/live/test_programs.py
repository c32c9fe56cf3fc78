"""Programs of one's own in real time, and whether PyTorch's steps overlap with messages as they do in a guest."""

from __future__ import annotations

import statistics
from pathlib import Path

import pytest

from testbed.record import load_results
from tests.support.cli import ACTIVATED, command

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 40 Mbit/s, rtt: 0 ms}}
compute: {step: 400 ms}
programs: {overlapping: python train.py together, apart: python train.py}
horizon: {time: 30 s, target: 99 %}
"""
TRAIN = """
import json, sys, time, torch, torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel
dist.init_process_group("gloo")
model = torch.nn.Sequential(*[torch.nn.Linear(300, 300) for _ in range(8)])
trained = DistributedDataParallel(model, bucket_cap_mb=0.4) if "together" in sys.argv else model
for step in range(9):
    start = time.monotonic()
    trained(torch.randn(8, 300)).square().mean().backward()
    if trained is model:
        dist.all_reduce(torch.cat([one.grad.flatten() for one in model.parameters()]))
    if dist.get_rank() == 0:
        print("metric:", json.dumps({"took": time.monotonic() - start}))
"""


def test_a_training_step_takes_as_long_as_in_a_guest(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "train.py").write_text(TRAIN)
    seconds = {}
    for engine, name in (("virtual", "x"), ("live", "x-live")):
        done = command(tmp_path, "run", "x.yaml", "--engine", engine, PATH=ACTIVATED)
        assert done.returncode == 0, done.stderr
        notes = load_results(tmp_path / "results", name).notes
        took = notes[notes["name"] == "took"].groupby("algorithm")["value"]
        seconds[engine] = took.apply(statistics.median).to_dict()
    # 2.9 MB of gradients at 40 Mbit/s take 0.6 s after a step of 0.4 s, or from its first third on.
    assert seconds["virtual"] == {"overlapping": pytest.approx(0.8, abs=0.1), "apart": pytest.approx(1.0, abs=0.1)}
    assert seconds["live"] == pytest.approx(seconds["virtual"], rel=0.12)  # on a busy machine
