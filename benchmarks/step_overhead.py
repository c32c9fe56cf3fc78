"""Compare the simulator's CPU time outside the model in this checkout with that in another.

    python benchmarks/step_overhead.py CHECKOUT [--cases resnet18 mlp ...] [--algorithms fedavg ...] [--repeats 1]

The overhead is the CPU time from the end of one backward pass to the start of the next forward pass, for which a GPU
would wait. It omits the first third of the steps, and evaluations. For the small models, the whole step is timed.
Each run is a process with real gradients and evaluations, whose peak resident memory and tables are also compared.
For ResNet-18, the checkouts alternate. Otherwise they share one core, so that other load affects both equally.
Times are medians of the repeats. The exit code is 1 if any tables differ.
"""

import argparse
import hashlib
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing import Pipe
from pathlib import Path
from statistics import median
from threading import Thread
from typing import Any

THIS_CHECKOUT = Path(__file__).resolve().parents[1]
TIMEOUT = 3600
ALGORITHMS = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")
LOADER = """
import numpy as np

def load():
    rng = np.random.default_rng(0)
    data = dict()
    for split, count in ("train", 32), ("test", {case.test_samples}):
        data[split + "_inputs"] = rng.normal(size=(count, *{case.shape})).astype(np.float32)
        data[split + "_labels"] = np.arange(count) % 10
    return data
"""
EXPERIMENT = """
network: {{preset: mesh, workers: 4, link: {{bandwidth: 1 Gbit/s, rtt: 20 ms}}}}
workload: {{data: ./images.py:load, model: {case.model}, batch_size: 2, lr: 0.001, momentum: 0.9, weight_decay: 0.0005}}
compute: {{step: 500 ms}}
algorithms: [nbsync, netmax, {{fedavg: {{local_steps: 3}}}}, adpsgd, ssgd]
horizon: {{time: {case.steps} s, samples: {samples}, evaluate_every: {case.steps} s, target: 90%}}
"""


@dataclass(frozen=True)
class Case:
    """A model and its random images. The overhead does not depend on their size, so they are small."""

    model: str
    shape: tuple[int, int, int]
    steps: int
    test_samples: int = 10


CASES = {
    "resnet18": Case("resnet18-bn", (3, 8, 8), 72),
    "tiny-mlp": Case("mlp", (1, 8, 8), 3000),
    "mlp": Case("mlp", (1, 28, 28), 1500),
    "cnn": Case("cnn", (1, 8, 8), 300),
    "evaluation": Case("resnet18-bn", (3, 32, 32), 24, 500),  # for the peak memory, with large activations
}


def record_calls(owner: type, name: str, is_counted: Callable[[], bool] = lambda: True) -> list[tuple[float, float]]:
    """Return a list that receives the CPU times at which each call of a method starts and ends."""
    method = getattr(owner, name)
    calls = []

    def call(*args: Any, **kwargs: Any) -> Any:
        start = time.process_time()
        result = method(*args, **kwargs)
        if is_counted():
            calls.append((start, time.process_time()))
        return result

    setattr(owner, name, call)
    return calls


def execute(case: Case, algorithm: str, folder: Path) -> None:
    """Execute one run in this process, and write its measurements to `folder`."""
    from testbed.compute.determinism import enable_determinism

    enable_determinism()
    if case.model != "resnet18-bn":
        os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})

    from testbed.engines.sim.process import execute_run
    from testbed.record.run_dir import RunDir
    from testbed.runner.loading import read_experiment
    from testbed.workload.objective import Objective

    (run,) = (run for run in read_experiment(Path("case.yaml"), "sim").runs if run.algorithm.name == algorithm)
    steps = record_calls(Objective, "_check_loss")  # once in every step
    forward: list[tuple[float, float]] = []
    backward: list[tuple[float, float]] = []
    if case.model == "resnet18-bn":
        import torch

        from testbed.workload.backends.pytorch import TorchBackend

        forward = record_calls(TorchBackend, "forward", torch.is_grad_enabled)
        backward = record_calls(torch.Tensor, "backward")
    reader, writer = Pipe(duplex=False)

    def discard_progress() -> None:
        with suppress(EOFError):
            while True:
                reader.recv()

    Thread(target=discard_progress, daemon=True).start()
    run_dir = RunDir(folder)
    run_dir.begin(run, {})
    execute_run(run, run_dir, writer)
    sys.stderr = sys.__stderr__  # the run has captured it
    if not run_dir.done:
        sys.exit(run_dir.failure)

    first = case.steps // 3 - 1
    last = case.steps - 1
    passes = list(zip(forward, backward, strict=True))[first:last]
    in_model = sum(end - start for (start, _), (_, end) in passes)
    tables = b"".join(file.read_bytes() for file in sorted(folder.glob("*.parquet")))
    assert tables
    result = {
        "ms": 1e3 * (steps[last][0] - steps[first][0] - in_model) / (last - first),
        "MB": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / 1e6,
        "tables": hashlib.sha256(tables).hexdigest(),
    }
    (folder / "result.json").write_text(json.dumps(result))


def measure(checkout: Path, name: str, algorithm: str, folder: Path) -> Any:
    """Execute one run with the code of a checkout, and return its measurements."""
    with tempfile.TemporaryDirectory() as output:
        command = [sys.executable, str(Path(__file__).resolve()), "--execute", name, algorithm, output]
        environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONHASHSEED": "0"}
        subprocess.run(command, cwd=folder, env=environment, timeout=TIMEOUT, check=True)
        return json.loads(Path(output, "result.json").read_text())


def compare(checkout: Path, name: str, algorithm: str, folder: Path, repeats: int) -> bool:
    """Print the comparison for one algorithm, and return whether the tables are identical."""
    others, ours = [], []
    for _ in range(repeats):
        with ThreadPoolExecutor(1 if CASES[name].model == "resnet18-bn" else 2) as pool:
            results = list(pool.map(lambda root: measure(root, name, algorithm, folder), (checkout, THIS_CHECKOUT)))
        others.append(results[0])
        ours.append(results[1])
    line = f"{name:10} {algorithm:7}"
    for unit, digits in ("ms", 3), ("MB", 0):
        this = median(result[unit] for result in ours)
        other = median(result[unit] for result in others)
        line += f" {this:8.{digits}f} against {other:7.{digits}f} {unit}: {this / other:.2f}"
    is_identical = len({result["tables"] for result in ours + others}) == 1
    print(line, " identical tables" if is_identical else " DIFFERENT TABLES", flush=True)
    return is_identical


def main() -> None:
    """Compare the selected cases and algorithms."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=["resnet18", "tiny-mlp", "mlp", "cnn"])
    parser.add_argument("--algorithms", nargs="+", choices=ALGORITHMS, default=ALGORITHMS)
    parser.add_argument("--repeats", type=int, default=1)
    options = parser.parse_args()
    if not (options.checkout / "testbed").is_dir():
        parser.error(f"{options.checkout} has no directory testbed; pass the root of a checkout")
    if options.repeats < 1:
        parser.error("--repeats must be at least 1")
    outcomes = []
    for name in options.cases:
        case = CASES[name]
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "images.py").write_text(LOADER.format(case=case))
            Path(folder, "case.yaml").write_text(EXPERIMENT.format(case=case, samples=2 * case.steps))
            for algorithm in options.algorithms:
                outcomes.append(compare(options.checkout.resolve(), name, algorithm, Path(folder), options.repeats))
    if not all(outcomes):
        sys.exit(1)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--execute"]:
        execute(CASES[sys.argv[2]], sys.argv[3], Path(sys.argv[4]))
    else:
        main()
