"""Test of `testbed watch` with two watchers, one of which is interrupted."""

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
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1]
horizon: {time: 120 s, evaluate_every: 1 s, target: 90%}
"""


def test_follows_run_to_completion(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    run_dir = tmp_path / "results/x-sim/ssgd/seed=1"

    def start(*arguments: str) -> subprocess.Popen[str]:
        environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"}
        command = [sys.executable, "-m", "testbed", *arguments]
        return subprocess.Popen(command, cwd=tmp_path, env=environment, text=True, stdout=subprocess.PIPE)

    with start("run", "x.yaml", "--engine", "sim") as run:
        while not (run_dir / FILE).exists():
            assert run.poll() is None
            time.sleep(0.02)
        with start("watch") as interrupted, start("watch") as watcher:
            assert interrupted.stdout and watcher.stdout
            assert interrupted.stdout.readline().startswith("x-sim: ssgd seed 1: ")
            interrupted.send_signal(signal.SIGINT)
            assert interrupted.wait() == 130
            *_, last = watcher.stdout
            assert watcher.wait() == 0
        assert (run_dir / "DONE").exists()
        run.terminate()  # skip plotting
    accuracy = pq.read_table(run_dir / "metrics.parquet")["accuracy"].to_pylist()[-1]
    assert last.startswith("x-sim: ssgd seed 1: done, trained for 120.0 s, ")
    assert f"accuracy {100 * accuracy:.1f}%" in last
