"""Test that interrupting and resuming a sweep does not change its results."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from testbed.record.tables import TABLES
from tests.support.cli import run_cli

SWEEP = """
network: {preset: star, workers: 4, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1}
compute: {step: 20 ms, jitter: {lognormal: 0.1}}
matrix: {network.links.bandwidth: [5 Mbit/s, 50 Mbit/s]}
algorithms: [ssgd, {fedavg: {local_steps: 5}}]
tune: {lr: [0.1, 0.2]}
seeds: [1]
horizon: {time: 5 s, evaluate_every: 1 s, target: 80%}
engine: sim
"""
ARGUMENTS = ("run", "x.yaml", "--jobs", "1")


def start(root: Path) -> subprocess.Popen[str]:
    """Start the sweep in `root`."""
    command = [sys.executable, "-m", "testbed", *ARGUMENTS]
    return subprocess.Popen(command, cwd=root, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)


def find_finished(root: Path) -> set[Path]:
    """Return the directories of all finished runs, including tuning trials."""
    # Path.rglob raises if a scratch directory is removed during the scan.
    return {Path(path).relative_to(root) for path, _, files in os.walk(root / "results") if "DONE" in files}


def test_resumed_sweep_matches_uninterrupted_sweep(tmp_path: Path) -> None:
    baseline, resumed = tmp_path / "baseline", tmp_path / "resumed"
    for root in (baseline, resumed):
        root.mkdir()
        (root / "x.yaml").write_text(SWEEP)
    assert run_cli(baseline, *ARGUMENTS).returncode == 0
    assert len(find_finished(baseline)) == 2 * 2 * 2 + 2 * 2  # 8 tuning trials and 4 final runs
    for threshold in (3, 9):  # interrupt during tuning, then during the final runs
        process, deadline = start(resumed), time.monotonic() + 200
        while len(find_finished(resumed)) < threshold and time.monotonic() < deadline:
            time.sleep(0.05)
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 130
    assert len(find_finished(resumed)) < len(find_finished(baseline))
    assert run_cli(resumed, *ARGUMENTS).returncode == 0
    assert find_finished(resumed) == find_finished(baseline)
    for run in find_finished(baseline):
        for name in TABLES:
            path = run / f"{name}.parquet"
            assert (resumed / path).read_bytes() == (baseline / path).read_bytes(), path
    assert (resumed / "results/x/sweep.csv").read_bytes() == (baseline / "results/x/sweep.csv").read_bytes()
