"""Compare two small simulations in this checkout and in another: their CPU time, their runs' imports and their results.

    python benchmarks/import_once.py CHECKOUT [--repeats 3] [--only idea]

`idea` compares a custom algorithm with FedAvg, and spends most of its time on imports and on the report. `tables` tunes
three algorithms on CSV files, with a PyTorch model, the AUC and a metric from scikit-learn.

The checkouts run at the same time, so that other load affects both equally. An unmeasured run first fills the caches.
"""

import argparse
import compileall
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import numpy as np
from cpu_time import THIS_CHECKOUT, TIMEOUT, adopt_orphans, read_cpu_time

NETWORK = """\
network:
  sites: {oslo: {hosts: [server, w1, w2]}, lima: {hosts: [w3, w4]}}
  links: [{between: [oslo, lima], bandwidth: 20 Mbit/s, rtt: 210 ms}]
  server: server
compute: {step: 20 ms}
"""
EXPERIMENTS = {
    "idea": """\
workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1}
algorithms: [fedavg, ./idea.py]
horizon: {time: 20 s, evaluate_every: 0.1 s, target: 80%}
""",
    "tables": """\
workload:
  data: {files: ./w*.csv, label: label}
  model: ./custom.py:build_model
  metrics: [{function: ./custom.py:recall, direction: max}]
  batch_size: 32
  lr: 0.1
algorithms: [fedavg, netmax, ssgd]
tune: {lr: [0.03, 0.3]}
horizon: {time: 3 s, evaluate_every: 1 s, target: {auc: 0.8}}
""",
}
SOURCES = {
    "idea.py": """\
from testbed.api import Algorithm


class Idea(Algorithm):
    async def worker(self, node):
        model, version = node.initial_model(), 0
        while True:
            trained = await node.train(model, steps=10)
            model = await node.all_reduce(node.workers, "models", trained) / len(node.workers)
            version += 1
            if node.rank == 0:
                node.snapshot(model, version)
""",
    "custom.py": """\
from sklearn.metrics import recall_score
from torch import nn


def build_model():
    return nn.Sequential(nn.Linear(8, 32), nn.ReLU(), nn.Linear(32, 2))


def recall(outputs, targets):
    return recall_score(targets, outputs.argmax(1))
""",
    # Logs the modules that a run executes, other than those of the project. Runs are children of multiprocessing.
    "hook/sitecustomize.py": """\
import os
import sys

PROJECT, LOG = os.getcwd(), os.environ["IMPORT_LOG"]


def log_module(event, args):
    if event == "exec" and args[0].co_name == "<module>":
        file = args[0].co_filename
        get_parent = getattr(sys.modules.get("multiprocessing"), "parent_process", lambda: None)
        if file.endswith(".py") and not file.startswith(PROJECT) and get_parent():
            with open(LOG, "a") as log:
                print(file, file=log)


os.register_at_fork(after_in_child=lambda: sys.addaudithook(log_module))
""",
}


@dataclass(frozen=True)
class Measurement:
    """The cost and the outcome of one command."""

    seconds: float
    num_imports: int
    """Number of library modules that the runs and trials imported, in total."""
    tables: dict[Path, bytes]


def write_project(folder: Path) -> None:
    """Write the experiments, their code, and a table for each worker."""
    (folder / "hook").mkdir()
    for name, source in SOURCES.items():
        (folder / name).write_text(source)
    for name, text in EXPERIMENTS.items():
        (folder / f"{name}.yaml").write_text(NETWORK + text)
    rng = np.random.default_rng(0)
    header = ",".join([*"abcdefgh", "label"])
    for worker in range(1, 5):
        features = rng.normal(size=(500, 8))
        labels = features[:, 0] + features[:, 1] * features[:, 2] > rng.normal(size=500)
        table = np.column_stack([features, labels])
        np.savetxt(folder / f"w{worker}.csv", table, "%g", ",", header=header, comments="")


def measure(checkout: Path, project: Path, name: str, cache: str) -> Measurement:
    """Run an experiment with the code of a checkout and its own cache. The calling process must have no other child."""
    adopt_orphans()
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder, "imports")
        log.touch()
        variables = {"PYTHONPATH": f"{checkout}:{project / 'hook'}", "IMPORT_LOG": str(log), "XDG_CACHE_HOME": cache}
        command = [sys.executable, "-m", "testbed", "run", f"{name}.yaml", "--engine", "sim", "--results", folder]
        start = read_cpu_time()
        result = subprocess.run(
            command, cwd=project, env=os.environ | variables, capture_output=True, text=True, timeout=TIMEOUT,
            check=False,
        )  # fmt: skip
        if result.returncode:
            sys.exit(f"{checkout}: {result.stdout}{result.stderr}")
        tables = {file.relative_to(folder): file.read_bytes() for file in Path(folder).rglob("*.parquet")}
        return Measurement(read_cpu_time() - start, len(log.read_text().splitlines()), tables)


def compare(other_checkout: Path, project: Path, name: str, repeats: int) -> bool:
    """Print the measurements of an experiment, and return whether all results were identical."""
    ratios = []
    is_identical = True
    with ProcessPoolExecutor(2) as pool:
        for repeat in range(repeats + 1):
            pending = [
                pool.submit(measure, checkout, project, name, str(project / f".cache-{index}"))
                for index, checkout in enumerate((THIS_CHECKOUT, other_checkout))
            ]
            this, other = (future.result() for future in pending)
            is_identical &= bool(this.tables) and this.tables == other.tables
            if repeat:
                ratios.append(this.seconds / other.seconds)
                print(f"{name}: {this.seconds:.1f} s of CPU against {other.seconds:.1f} s", flush=True)
    print(f"{name}: median ratio {median(ratios):.2f}")
    print(f"{name}: runs imported {this.num_imports} library modules against {other.num_imports}")
    print(f"{name}: the {len(this.tables)} tables are {'identical' if is_identical else 'different'}", flush=True)
    return is_identical


def main() -> None:
    """Compare each experiment, and exit with 1 if any results differ."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--only", choices=EXPERIMENTS)
    options = parser.parse_args()
    if not (options.checkout / "testbed").is_dir():
        parser.error(f"{options.checkout} has no directory testbed; pass the root of a checkout")
    if options.repeats < 1:
        parser.error("--repeats must be at least 1")
    for checkout in (THIS_CHECKOUT, options.checkout):
        for package in ("testbed", "algorithms"):
            compileall.compile_dir(checkout / package, quiet=2)
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder).resolve()
        write_project(project)
        names = [options.only] if options.only else EXPERIMENTS
        outcomes = [compare(options.checkout.resolve(), project, name, options.repeats) for name in names]
    sys.exit(not all(outcomes))


if __name__ == "__main__":
    main()
