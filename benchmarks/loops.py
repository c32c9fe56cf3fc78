"""The CPU time of FedAvg as a PyTorch loop, relative to the built-in one: python benchmarks/loops.py

Both are simulated in turn on the same PyTorch model, without evaluations. Each figure is the fastest of three repeats.
"""

# ruff: noqa: E402
from testbed.compute.determinism import enable_determinism

enable_determinism()

import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from testbed.api import Algorithm
from testbed.commands.templates.loop import StartingPoint
from testbed.compute.snapshot import Snapshot
from testbed.engines.sim.simulate import simulate
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.node.algorithm_loader import load_algorithm
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, RunSpec, Workload
from testbed.spec.traits import encode_traits, evaluate_traits
from testbed.workload.objective import Objective

WORKERS = 4
NETWORK = star([(Channel(10e9, 0.01),) * 2] * WORKERS)
SMALL = Workload("digits", f"{Path(__file__).parents[1]}/experiments/loops/net.py:build_model", batch_size=16, lr=0.05)
TASKS = {
    "small MLP with BatchNorm": (SMALL, 12),
    "the same with AdamW": (replace(SMALL, optimiser="adamw", lr=0.003), 12),
    "LeNet": (Workload("mnist", "lenet", batch_size=32, lr=0.05), 4),
    "CNN": (Workload("mnist", "cnn", batch_size=32, lr=0.05), 1),
    "built-in MLP, in NumPy": (Workload("mnist", "mlp", batch_size=32, lr=0.05), 12),
}
"""Each workload, and its rounds."""


def time_step(kind: type[Algorithm[Any]], objective: Objective, rounds: int) -> float:
    """Return the CPU milliseconds per step of a simulation."""
    traits = encode_traits(evaluate_traits(kind, kind.Hyper()))
    algorithm = AlgorithmConfig(kind.__name__, kind.__name__, stored_traits=traits)
    run = RunSpec("loops", algorithm, 1, NETWORK, Tcp(), objective.workload, Compute(0.02), Horizon(60, 1e-6, 1))
    snapshots: list[Snapshot] = []
    start = time.process_time()
    simulate(
        replace(run, engine="sim"), lambda: kind(kind.Hyper()), objective, snapshots.append,
        finished=lambda: snapshots[-1].version == rounds if snapshots else False,
    )  # fmt: skip
    return 1000 * (time.process_time() - start) * objective.workload.batch_size / snapshots[-1].samples


def main() -> None:
    """Print the milliseconds per step of both, and their ratio."""
    print(f"{'':<26}{'built-in':>10}{'loop':>10}{'ratio':>8}")
    kinds = load_algorithm("fedavg"), StartingPoint
    for name, (workload, rounds) in TASKS.items():
        objective = Objective(workload, WORKERS, seed=1)
        objective.shares_rngs = False  # as on the sim engine
        times = {kind: [] for kind in kinds}
        for kind in 3 * kinds:
            times[kind].append(time_step(kind, objective, rounds))
        built_in, loop = map(min, times.values())
        print(f"{name:<26}{built_in:7.2f} ms{loop:7.2f} ms{loop / built_in:8.2f}", flush=True)


if __name__ == "__main__":
    main()
