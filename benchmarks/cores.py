"""Measure how well one run uses several cores.

python benchmarks/cores.py resnet     speedups of two processes and of two threads; needs two idle cores
python benchmarks/cores.py cluster    steps at a time on a Dask worker of eight threads, with a model that sleeps
python benchmarks/cores.py template   the same for each algorithm of the template `resnet18`, with 16 processes

The first two simulate FedAvg. All count only the steps of later rounds, since processes start during the first ones.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

from testbed.paths import list_custom_templates

CODE = """
import os, time
import numpy as np, torch
from testbed.workload.models.resnet import resnet18_bn

class Logged(torch.nn.Sequential):
    "Logs the start of each step, and the end of its backward pass."
    delay = 0.0
    def forward(self, inputs):
        if torch.is_grad_enabled() and len(inputs) == int(os.environ["STEP_BATCH_SIZE"]):
            start = time.time()
            time.sleep(self.delay)
            def log(_):
                hook.remove()
                with open(os.environ["STEP_LOG"], "a") as file:
                    print(start, time.time(), file=file)
            hook = next(self.parameters()).register_hook(log)
        else:
            inputs = inputs[..., :8, :8]  # evaluations are not measured, so they need not take long
        return super().forward(inputs)

def resnet(data):
    return Logged(resnet18_bn(data))

def sleepy():
    model = Logged(torch.nn.AdaptiveAvgPool2d(1), torch.nn.Flatten(), torch.nn.Linear(3, 10))
    model.delay = 0.4
    return model

def load():
    inputs = np.random.default_rng(0).random((266, 3, 32, 32), "float32")
    labels = np.arange(len(inputs)) % 10
    train = {"train_inputs": inputs[10:], "train_labels": labels[10:]}
    return {**train, "test_inputs": inputs[:10], "test_labels": labels[:10]}
"""


def measure_overlap(spans: list[tuple[float, ...]]) -> float:
    """Return the mean number of steps in progress, while there are any."""
    busy = latest = 0.0
    for start, end in sorted(spans):
        busy += max(0.0, end - max(start, latest))
        latest = max(latest, end)
    return sum(end - start for start, end in spans) / busy


def run_fedavg(
    model: str, *options: str, workers: int, steps: int, rounds: int, **torch: Any
) -> list[tuple[float, ...]]:
    workload = {"data": "./net.py:load", "model": f"./net.py:{model}", "lr": 0.001, "momentum": 0.9}
    duration = f"{10 * steps * (rounds - 0.5)} s"  # every worker has then requested the steps of the last round
    experiment = {
        "network": {"preset": "mesh", "workers": workers, "link": {"bandwidth": "1 Gbit/s", "rtt": "20 ms"}},
        "workload": workload | {"batch_size": int(os.environ["STEP_BATCH_SIZE"])},
        "compute": {"step": "10 s"},
        "algorithms": [{"fedavg": {"local_steps": steps}}],
        "horizon": {"time": duration, "evaluate_every": duration, "target": "99%"},
        "torch": torch,
    }
    return record_steps(experiment, *options)


def record_steps(experiment: dict[str, Any], *options: str) -> list[tuple[float, ...]]:
    """Return the start and the end of each step of a run, in the order of their ends."""
    log = Path(os.environ["STEP_LOG"])
    log.write_text("")
    Path("x.yaml").write_text(yaml.safe_dump(experiment))
    with tempfile.TemporaryDirectory() as results:
        command = [sys.executable, "-m", "testbed", "run", "x.yaml", "--engine", "sim", "--results", results, *options]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(result.stdout + result.stderr)
    return [tuple(map(float, line.split())) for line in log.read_text().splitlines()]


def compare_resnet() -> None:
    durations = []
    for processes, threads in ((1, 1), (2, 1), (1, 2)):
        spans = run_fedavg("resnet", workers=2, steps=4, rounds=4, processes=processes, threads=threads)
        durations.append((spans[-1][1] - spans[-17][1]) / 16)  # two whole rounds, with their updates and messages
        rate = f"{durations[-1]:.2f} s per step, {measure_overlap(spans[-16:]):.1f} at a time"
        print(
            f"processes {processes}, threads {threads}: {rate}, speedup {durations[0] / durations[-1]:.2f}", flush=True
        )


def measure_cluster() -> None:
    from distributed import LocalCluster

    with LocalCluster(n_workers=1, threads_per_worker=8, host="127.0.0.1", dashboard_address="127.0.0.1:0") as cluster:
        spans = run_fedavg("sleepy", "--cluster", cluster.scheduler_address, workers=8, steps=5, rounds=6)
    print(f"{measure_overlap(spans[len(spans) // 2 :]):.1f} steps at a time")


def measure_template() -> None:
    template = yaml.safe_load(list_custom_templates()["resnet18"].read_text())
    workload = {"data": "./net.py:load", "model": "./net.py:sleepy", "payload": "resnet18", "lr": 0.001}
    experiment = {
        "network": template["network"],
        "compute": template["compute"],
        "workload": workload | {"batch_size": int(os.environ["STEP_BATCH_SIZE"])},
        "horizon": {"time": "80 s", "evaluate_every": "80 s", "target": "99%"},
        "torch": {"processes": 16},
    }
    for algorithm in template["algorithms"]:
        (name,) = algorithm
        spans = record_steps(experiment | {"algorithms": [algorithm]})
        print(f"{name}: {measure_overlap(spans[len(spans) // 2 :]):.1f} steps at a time", flush=True)


def main() -> None:
    benchmarks = {"resnet": compare_resnet, "cluster": measure_cluster, "template": measure_template}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("benchmark", choices=benchmarks)
    parser.add_argument("--batch-size", default="32")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryDirectory() as logs:
        os.chdir(directory)
        Path("net.py").write_text(CODE)
        os.environ.update(STEP_LOG=f"{logs}/steps", STEP_BATCH_SIZE=args.batch_size)
        benchmarks[args.benchmark]()


if __name__ == "__main__":
    main()
