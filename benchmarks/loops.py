"""The CPU time of FedAvg as a PyTorch loop, relative to the built-in one: python benchmarks/loops.py

Both are simulated in turn on the same PyTorch model, without evaluations. Each figure is the fastest of three repeats.
"""

# ruff: noqa: E402
from testbed.compute.determinism import enable_determinism

enable_determinism()

import time
from dataclasses import replace
from pathlib import Path

from testbed.commands.templates.loop import StartingPoint
from testbed.engines.sim.trial import trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.node.algorithm_loader import load_algorithm
from testbed.spec.run import Workload
from testbed.workload.objective import Objective

WORKERS = 4
NETWORK = star([(Channel(10e9, 0.01),) * 2] * WORKERS)
SMALL = Workload("digits", f"{Path(__file__).parents[1]}/experiments/loops/net.py:build_model", batch_size=16, lr=0.05)
TASKS = {
    "small MLP with BatchNorm": (SMALL, 3.0),
    "the same with AdamW": (replace(SMALL, optimiser="adamw", lr=0.003), 3.0),
    "built-in CNN": (Workload("mnist", "cnn", batch_size=32, lr=0.05), 1.0),
    "built-in MLP, in NumPy": (Workload("mnist", "mlp", batch_size=32, lr=0.05), 3.0),
}
"""Each workload, and its virtual seconds."""


def main() -> None:
    """Print the milliseconds per step of both, and their ratio."""
    print(f"{'':<26}{'built-in':>10}{'loop':>10}{'ratio':>8}")
    kinds = load_algorithm("fedavg"), StartingPoint
    for name, (workload, horizon) in TASKS.items():
        objective = Objective(workload, WORKERS, seed=1)
        objective.shares_rngs = False  # as on the sim engine
        times = {kind: [] for kind in kinds}
        for kind in 3 * kinds:
            start = time.process_time()
            run = trial(kind, workers=WORKERS, horizon=horizon, workload=workload, objective=objective, network=NETWORK)
            steps = run.snapshots[-1].samples / workload.batch_size
            times[kind].append(1000 * (time.process_time() - start) / steps)
        built_in, loop = map(min, times.values())
        print(f"{name:<26}{built_in:7.2f} ms{loop:7.2f} ms{loop / built_in:8.2f}", flush=True)


if __name__ == "__main__":
    main()
