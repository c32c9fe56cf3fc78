"""A sweep that was interrupted ends with the same records as one that was not."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from testbed.record.tables import TABLES

SWEEP = """
network: {preset: star, workers: 4, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: mlp, batch: 16, lr: 0.1}
compute: {step: 20 ms, jitter: {lognormal: 0.1}}
matrix: {network.links.rate: [5 Mbit/s, 50 Mbit/s]}
algorithms: [ssgd, {fedavg: {local_steps: 5}}]
tune: {lr: [0.1, 0.2]}
seeds: [1]
horizon: {time: 15 s, evaluate_every: 1 s, target: 95%}
engine: sim
"""


def start(folder: Path) -> subprocess.Popen[str]:
    """`testbed run` in that folder."""
    folder.mkdir(exist_ok=True)
    (folder / "x.yaml").write_text(SWEEP)
    command = [sys.executable, "-m", "testbed", "run", "x.yaml", "--jobs", "1"]
    return subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)


def done(folder: Path) -> set[Path]:
    """Finished runs, trials of learning rates included."""
    # Path.rglob would raise where a run's scratch folder vanishes under it.
    return {Path(place).relative_to(folder) for place, _, files in os.walk(folder / "results") if "DONE" in files}


def test_an_interrupted_sweep_ends_like_any_other(tmp_path: Path) -> None:
    whole, halved = tmp_path / "whole", tmp_path / "halved"
    assert start(whole).wait(300) == 0
    assert len(done(whole)) == 2 * 2 * 2 + 2 * 2  # combinations, algorithms, rates; the same without rates
    for enough in (3, 9):  # among the trials, then among the runs
        running, until = start(halved), time.monotonic() + 200
        while len(done(halved)) < enough and time.monotonic() < until:
            time.sleep(0.05)
        running.send_signal(signal.SIGINT)
        assert running.wait(60) == 130
    assert len(done(halved)) < len(done(whole))
    assert start(halved).wait(300) == 0
    assert done(halved) == done(whole)
    for run in done(whole):
        for name in TABLES:
            path = run / f"{name}.parquet"
            assert (halved / path).read_bytes() == (whole / path).read_bytes(), path
    assert (halved / "results/x/sweep.csv").read_bytes() == (whole / "results/x/sweep.csv").read_bytes()
