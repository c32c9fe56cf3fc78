"""Comparison of the built-in ring all-reduce with PyTorch's Gloo backend on the same network.

The model is too small to be pipelined, so both send whole shards in lock step.
"""

import re
from pathlib import Path

import pytest

from testbed.record import load_results
from tests.support.cli import VENV_PATH, run_cli, run_without_report

EXPERIMENT = """
network: {preset: star, workers: 4, links: {bandwidth: 20 Mbit/s, rtt: 60 ms}}
workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1, payload: 203560 B}
compute: {step: 40 ms}
algorithms: [{use: allreduce, chunks: 1}]
horizon: {time: 20 s, evaluate_every: 10 s, target: 80%}
"""
RING = """
import time, torch, torch.distributed as dist
dist.init_process_group("gloo")
rank, size = dist.get_rank(), dist.get_world_size()
chunks = [torch.empty(203560 // 4 // size) for _ in range(2 * (size - 1))]
for _ in range(4):
    # Post the receives in advance. Otherwise, Gloo's handshake adds half an RTT to each send.
    requests = [dist.irecv(chunk, (rank - 1) % size) for chunk in chunks]
    dist.barrier()
    time.sleep(1 - time.monotonic() % 1)
    start = time.monotonic()
    outgoing = torch.ones_like(chunks[0])
    for chunk, recv_request in zip(chunks, requests):
        send_request = dist.isend(outgoing, (rank + 1) % size)
        recv_request.wait()
        send_request.wait()
        outgoing = chunk
    print("elapsed", time.monotonic() - start)
dist.destroy_process_group()
"""


def test_ring_all_reduce_time_matches_gloo(tmp_path: Path) -> None:
    (tmp_path / "ring.yaml").write_text(EXPERIMENT)
    (tmp_path / "ring.py").write_text(RING)
    result = run_cli(tmp_path, "exec", "ring.yaml", "--step-time", "0 s", "--", "python", "ring.py", PATH=VENV_PATH)
    gloo_times = [float(seconds) for seconds in re.findall(r"^w1 \| elapsed (\S+)$", result.stdout, re.MULTILINE)]
    assert len(gloo_times) == 4, result.stderr

    assert run_without_report(tmp_path, "ring.yaml").returncode == 0
    spans = load_results(tmp_path / "results", "ring").spans
    steps = spans[(spans.node == "w1") & (spans.phase == "compute")]
    testbed_time = steps.start.diff().iloc[-1] - 0.04
    assert testbed_time == pytest.approx(gloo_times[-1], rel=0.02)
