"""A run is watched from other processes, of which one leaves early."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pyarrow.parquet as pq

from testbed.record.progress_file import FILE
from tests.support.orphans import ROOT

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1]
horizon: {time: 120 s, evaluate_every: 1 s, target: 90%}
"""


def test_a_real_run_is_followed_to_its_end(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    folder = tmp_path / "results/x-sim/ssgd/seed=1"

    def start(*arguments: str) -> subprocess.Popen[str]:
        environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"}
        command = [sys.executable, "-m", "testbed", *arguments]
        return subprocess.Popen(command, cwd=tmp_path, env=environment, text=True, stdout=subprocess.PIPE)

    with start("run", "x.yaml", "--engine", "sim") as run:
        while not (folder / FILE).exists():
            assert run.poll() is None
            time.sleep(0.02)
        with start("watch") as left, start("watch") as stayed:
            assert left.stdout and stayed.stdout
            assert left.stdout.readline().startswith("x-sim: ssgd seed 1: ")
            left.send_signal(signal.SIGINT)
            assert left.wait() == 130
            *_, last = stayed.stdout
            assert stayed.wait() == 0
        assert (folder / "DONE").exists()
        run.terminate()  # it would go on to draw figures
    worth = pq.read_table(folder / "metrics.parquet")["accuracy"].to_pylist()[-1]
    assert last.startswith("x-sim: ssgd seed 1: done, 120.0 s (100%), ") and f"accuracy {100 * worth:.1f}%" in last
