"""The testbed's own messages against those of a program that nobody here wrote: PyTorch's gloo, on the same network."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from testbed.record import load_results
from tests.support.cli import ACTIVATED, command

EXPERIMENT = """
network: {preset: star, workers: 4, links: {rate: 20 Mbit/s, rtt: 60 ms}}
workload: {data: digits, model: mlp, batch: 32, lr: 0.1, payload: 203560 B}
compute: {step: 40 ms}
algorithms: [{use: allreduce, chunks: 1}]
horizon: {time: 20 s, evaluate_every: 10 s, target: 80%}
"""
RING = """
import time, torch, torch.distributed as dist
dist.init_process_group("gloo")
rank, size = dist.get_rank(), dist.get_world_size()
parts = [torch.empty(203560 // 4 // size) for _ in range(2 * (size - 1))]
for turn in range(4):
    # Each part is expected before it is sent, or gloo would first ask its receiver: half a round trip more.
    expected = [dist.irecv(part, (rank - 1) % size) for part in parts]
    dist.barrier()
    time.sleep(1 - time.monotonic() % 1)
    start = time.monotonic()
    sending = torch.ones_like(parts[0])
    for part, arrival in zip(parts, expected):
        sent = dist.isend(sending, (rank + 1) % size)
        arrival.wait()
        sent.wait()
        sending = part
    print("around", time.monotonic() - start)
dist.destroy_process_group()
"""


def test_a_ring_takes_as_long_as_gloos(tmp_path: Path) -> None:
    (tmp_path / "ring.yaml").write_text(EXPERIMENT)
    (tmp_path / "ring.py").write_text(RING)
    theirs = command(tmp_path, "exec", "ring.yaml", "--step", "0 s", "--", "python", "ring.py", PATH=ACTIVATED)
    turns = [float(seconds) for seconds in re.findall(r"^w1 \| around (\S+)$", theirs.stdout, re.MULTILINE)]
    assert len(turns) == 4, theirs.stderr

    assert command(tmp_path, "run", "ring.yaml").returncode == 0
    spans = load_results(tmp_path / "results", "ring").spans
    steps = spans[(spans.node == "w1") & (spans.phase == "compute")]
    ours = steps.start.diff().iloc[-1] - 0.04
    assert ours == pytest.approx(turns[-1], rel=0.02)
