"""Compare the estimated memory of simulated runs with their measured peaks.

python benchmarks/sim_memory.py [CASE ...]

A peak is the proportional set size of the run's processes without file pages, sampled ten times a second.
"""

import os
import sys
import tempfile
import threading
from contextlib import chdir, suppress
from pathlib import Path

import psutil
import yaml

from testbed.engines.estimates.memory import estimate_sim_process, estimate_sim_run
from testbed.engines.sim.engine import SimEngine
from testbed.engines.sim.startup.forkserver import MP_CONTEXT
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec

CODE = """
import numpy as np
from torch import nn

def wide():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 1700), nn.ReLU(), nn.Linear(1700, 1700), nn.Linear(1700, 10))

def frozen():
    backbone = nn.Sequential(nn.Flatten(), nn.Linear(64, 10000), nn.Linear(10000, 10000))
    return nn.Sequential(backbone.requires_grad_(False), nn.Linear(10000, 10))

def convolutions():
    layers = [nn.Conv2d(3, 64, 1), nn.ReLU(), nn.Conv2d(64, 64, 1), nn.ReLU()]
    return nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(64, 10))

def images():
    inputs = np.random.default_rng(0).random((2000, 3, 32, 32), "float32")
    labels = np.arange(len(inputs)) % 10
    train = {"train_inputs": inputs[:1000], "train_labels": labels[:1000]}
    return {**train, "test_inputs": inputs[1000:], "test_labels": labels[1000:]}
"""
WIDE = {"model": "./net.py:wide", "momentum": 0.9}
ADAM = {"model": "./net.py:wide", "optimiser": "adam"}
IMAGES = {"data": "./net.py:images", "batch_size": 128}
FEDAVG = {"fedavg": {"local_steps": 2}}
CASES = {  # workload, algorithm, workers, steps per worker, processes
    "small": ({"model": "mlp"}, "netmax", 8, 6, 1),
    "nbsync": (WIDE, "nbsync", 8, 6, 1),
    "netmax": (WIDE, "netmax", 8, 6, 1),
    "fedavg": (WIDE, FEDAVG, 8, 6, 1),
    "adpsgd": (WIDE, "adpsgd", 8, 6, 1),
    "ssgd": (WIDE, "ssgd", 8, 6, 1),
    "netmax-adam-16": (ADAM, "netmax", 16, 6, 1),
    "netmax-4-processes": (WIDE | {"batch_size": 128}, "netmax", 8, 12, 4),
    "frozen": ({"model": "./net.py:frozen"}, "ssgd", 2, 2, 1),
    "convolutions": (IMAGES | {"model": "./net.py:convolutions"}, "ssgd", 2, 2, 1),
    "resnet18": (IMAGES | {"model": "resnet18", "momentum": 0.9}, "ssgd", 2, 1, 1),
    "ring": ({"model": "softmax"}, "allreduce", 16, 1000, 1),
}


def build_run(name: str) -> RunSpec:
    workload, algorithm, workers, steps, processes = CASES[name]
    workload = {"data": "digits", "batch_size": 8, "lr": 0.001, **workload}
    experiment = {
        "network": {"preset": "mesh", "workers": workers, "link": {"bandwidth": "1 Gbit/s", "rtt": "20 ms"}},
        "workload": workload,
        "compute": {"step": "400 ms"},
        "algorithms": [algorithm],
        "horizon": {"samples": workers * steps * workload["batch_size"], "evaluate_every": "1 s", "target": "99%"},
        "torch": {"processes": processes},
    }
    Path("x.yaml").write_text(yaml.safe_dump(experiment))
    return read_experiment(Path("x.yaml"), "sim").runs[0]


def measure_run_memory(pid: int) -> int:
    """Return the bytes of a run's processes and of the slots of their jobs."""
    total = 0
    with suppress(OSError, IndexError, psutil.Error):  # a process has exited
        root = psutil.Process(pid)
        for process in (root, *root.children(recursive=True)):
            total += 1024 * int(Path(f"/proc/{process.pid}/smaps_rollup").read_text().split("Pss_Anon:")[1].split()[0])
        total += sum(fd.stat().st_size for fd in Path(f"/proc/{pid}/fd").iterdir() if "memfd:job" in os.readlink(fd))
    return total


def measure_peak(run: RunSpec, run_dir: RunDir) -> int:
    sizes = []
    finished = threading.Event()
    pids = set()

    def sample() -> None:
        while not finished.wait(0.1):
            sizes.extend(map(measure_run_memory, list(pids)))

    threading.Thread(target=sample, daemon=True).start()
    engine = SimEngine(lambda _: pids.update(child.pid for child in MP_CONTEXT.active_children()))
    if engine.run([(run, run_dir)]):
        sys.exit(run_dir.failure)
    finished.set()
    return max(sizes)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, chdir(directory):
        Path("net.py").write_text(CODE)
        for name in sys.argv[1:] or CASES:
            run = build_run(name)
            estimate = estimate_sim_run(run) + (run.torch.processes - 1) * estimate_sim_process(run)
            peak = measure_peak(run, RunDir.for_run(Path(directory, name), run))
            print(f"{name:20} measured {peak / 1e6:6,.0f} MB, estimated {estimate / 1e6:6,.0f} MB", flush=True)


if __name__ == "__main__":
    main()
