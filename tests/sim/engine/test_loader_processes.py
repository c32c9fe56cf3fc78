"""A loader may start processes in a simulated run. From Python 3.14 on, they are not forks by default."""

import subprocess
import sys

import pytest

from testbed.record.run_dir import RunDir
from tests.support import without_report
from tests.support.timeout import TIMEOUT

LOADER = """
import multiprocessing
import numpy as np

class Points:
    def __init__(self, size):
        self.inputs = np.random.default_rng(size).normal(size=(size, 6)).astype("float32")
    def __len__(self):
        return len(self.inputs)
    def __getitem__(self, index):
        return self.inputs[index], int(self.inputs[index, 0] > 0)

def load():
    splits = {"train": Points(400), "test": Points(100)}
    with multiprocessing.get_context("METHOD").Pool(1) as pool:
        print("sizes", pool.map_async(len, splits.values()).get(120))
    return splits
"""
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 50 Mbit/s, rtt: 30 ms}}
workload: {data: ./points.py:load, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [fedavg]
horizon: {time: 2 s, target: 80%}
engine: sim
"""


@pytest.mark.slow
@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_new_process_unpickles_the_loaders_classes(tmp_path, method):
    (tmp_path / "points.py").write_text(LOADER.replace("METHOD", method))
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    command = [sys.executable, without_report.__file__, "run", "x.yaml"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    run_dir = RunDir(tmp_path / "results/x/fedavg/seed=1")
    assert run_dir.done
    assert "sizes [400, 100]" in "".join(log.read_text() for log in run_dir.path.rglob("*.log"))
