"""Train a real ResNet-18 on the virtual engine, and measure the memory.

    python benchmarks/large_models.py steps [--workers 16] [--steps 3] [ALGORITHM ...]
    python benchmarks/large_models.py long [--time SECONDS] [--output DIRECTORY]

`steps` lets each algorithm take a few steps per worker on batches of two digits. `long` trains AD-PSGD with eight
workers on fashion-mnist-small, and prints its curve and its memory in each quarter of the wall-clock time. Both call
`testbed run` without options, and leave its results, its log and `memory.csv` in the output directory.

The guest's memory is the space that its file and the shared slots occupy. The host's is the anonymous resident memory
of all the command's processes.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pandas as pd

from testbed.engines.virtual.sizing import estimate_memory
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec
from testbed.system.workdirs import find_temp_root

ALGORITHMS = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")
LINK = {"bandwidth": "1 Gbit/s", "rtt": "20 ms"}
MODEL = {"model": "resnet18-bn", "momentum": 0.9, "weight_decay": 0.0005}
SAMPLE_INTERVAL = 1.0
LOADER = """
from sklearn.datasets import load_digits

def load():
    inputs, labels = load_digits(return_X_y=True)
    inputs = (inputs / 16).astype("float32").reshape(-1, 1, 8, 8)
    train = {"train_inputs": inputs[:32], "train_labels": labels[:32]}
    return {**train, "test_inputs": inputs[32:42], "test_labels": labels[32:42]}
"""
"""A dataset so small that gradients and evaluations cost little."""


def list_processes(pid: int) -> Iterator[Path]:
    """Yield the directories in /proc of a process and its descendants."""
    directory = Path(f"/proc/{pid}")
    yield directory
    with suppress(OSError):  # the process has exited
        for children in directory.glob("task/*/children"):
            for child in children.read_text().split():
                yield from list_processes(int(child))


def measure_memory(pid: int) -> tuple[float, float]:
    """Return the GB that a command occupies in temporary files, and in anonymous memory."""
    temp_root = find_temp_root()
    files = {}
    anonymous = 0
    for process in list_processes(pid):
        with suppress(OSError, IndexError):
            anonymous += 1024 * int((process / "status").read_text().split("RssAnon:")[1].split()[0])
            for descriptor in (process / "fd").iterdir():
                if descriptor.readlink().is_relative_to(temp_root):
                    status = descriptor.stat()
                    files[status.st_ino] = 512 * status.st_blocks
    return sum(files.values()) / 1e9, anonymous / 1e9


def execute(experiment: dict[str, Any], directory: Path) -> tuple[RunSpec, pd.DataFrame, pd.DataFrame]:
    """Execute an experiment of one run. Return the run, its evaluations and the samples of its memory."""
    directory.mkdir(parents=True)
    (directory / "few_digits.py").write_text(LOADER)
    file = directory / "resnet.yaml"
    file.write_text(json.dumps(experiment, indent=1))
    command = [sys.executable, "-m", "testbed", "run", file.name]
    start = time.monotonic()
    with (directory / "log").open("w") as log, (directory / "memory.csv").open("w", buffering=1) as samples:
        samples.write("seconds,guest,host\n")
        process = subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)
        while process.poll() is None:
            guest, host = measure_memory(process.pid)
            samples.write(f"{time.monotonic() - start:.0f},{guest:.3f},{host:.3f}\n")
            time.sleep(SAMPLE_INTERVAL)
    if process.returncode:
        raise SystemExit(f"the run failed; see {directory / 'log'}")
    (run,) = read_experiment(file).runs
    metrics = pd.read_parquet(RunDir.for_run(directory / "results", run).table_path("metrics"))
    memory = pd.read_csv(directory / "memory.csv")
    memory["total"] = memory["guest"] + memory["host"]
    return run, metrics, memory


def take_steps(args: argparse.Namespace) -> None:
    """Print a row for each algorithm. Its steps are those of all workers before the last evaluated model."""
    print("algorithm  steps  seconds  guest (GB)  expected (GB)  total (GB)")
    for name in args.algorithms or ALGORITHMS:
        hyperparameters = {"local_steps": 2} if name == "fedavg" else {}
        num_samples = 2 * args.steps * args.workers
        experiment = {
            "network": {"preset": "mesh", "workers": args.workers, "link": LINK},
            "workload": {"data": "./few_digits.py:load", "batch_size": 2, "lr": 0.001, **MODEL},
            "compute": {"step": "500 ms"},
            "algorithms": [{name: hyperparameters}],
            "horizon": {"time": "10 min", "samples": num_samples, "evaluate_every": "10 min", "target": "90%"},
            "torch": {"processes": 1},
            "fidelity": {"flows": 1},
        }
        run, metrics, memory = execute(experiment, args.output / name)
        peak = memory.max()
        sizes = f"{peak['guest']:12.1f}{estimate_memory(run) / 1e9:15.1f}{peak['total']:12.1f}"
        print(f"{name:9}{metrics['samples'].max() // 2:7}{peak['seconds']:9.0f}{sizes}", flush=True)


def train_long(args: argparse.Namespace) -> None:
    """Print the curve of the mean model, and the peak memory of each quarter."""
    experiment = {
        "network": {"preset": "mesh", "workers": 8, "link": LINK},
        "workload": {"data": "fashion-mnist-small", "batch_size": 32, "lr": 0.02, **MODEL},
        "compute": {"step": "2 s"},
        "algorithms": ["adpsgd"],
        "horizon": {"time": f"{args.time} s", "evaluate_every": "20 s", "target": "80%"},
        "torch": {"processes": 1},
    }
    _, metrics, memory = execute(experiment, args.output / "long")
    curve = metrics[(metrics["node"] == MEAN) | (metrics["version"] == 0)]
    print(curve[["time", "samples", "loss", "accuracy"]].to_string(index=False))
    quarters = pd.cut(memory["seconds"], 4, labels=[1, 2, 3, 4]).rename("quarter")
    print(memory.groupby(quarters, observed=True).max().to_string())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=("steps", "long"))
    parser.add_argument("algorithms", nargs="*")
    parser.add_argument("--workers", type=int, default=16)
    parser.add_argument("--steps", type=int, default=3, help="steps per worker")
    parser.add_argument("--time", type=int, default=460, help="virtual seconds of the long run")
    parser.add_argument("--output", type=Path, help="a new directory; by default a temporary one")
    args = parser.parse_intermixed_args()
    args.output = args.output or Path(tempfile.mkdtemp(prefix="large-models-"))
    print(f"output: {args.output}", flush=True)
    if args.mode == "steps":
        take_steps(args)
    else:
        train_long(args)


if __name__ == "__main__":
    main()
