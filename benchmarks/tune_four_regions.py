"""Tune the algorithms of experiments/four-regions.yaml with equal budgets.

    python benchmarks/tune_four_regions.py [--jobs N] [--results DIR]

Each algorithm gets 12 configurations on the sim engine, with two seeds that the experiment does not use and a 10%
validation split. Trials are ranked by mean time to target, then by final accuracy, and written to
experiments/four-regions-tuning.csv. Finished trials are reused.
"""

from testbed.compute.determinism import enable_determinism

enable_determinism()  # before NumPy is imported
# ruff: noqa: E402

import argparse
import json
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pandas as pd

from testbed.analysis.comparison import summarise
from testbed.engines.sim.engine import SimEngine
from testbed.paths import EXPERIMENTS
from testbed.record import load_results
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.spec.run import AlgorithmConfig, RunSpec
from tests.support.loading import read_single

SEEDS, VALIDATION = (1001, 1002), 0.1
LR_GRID = (0.005, 0.01, 0.02, 0.04)
FINE_LR_GRID = (0.005, 0.007, 0.01, 0.014, 0.02, 0.028, 0.04, 0.056, 0.08, 0.11, 0.16, 0.22)
"""Finer grid for algorithms whose only hyperparameter is the learning rate."""
SEARCH_SPACES: dict[str, tuple[tuple[float, ...], list[dict[str, Any]]]] = {
    "nbsync": ((0.01, 0.02, 0.04, 0.08), [{}, {"normalise": True}, {"normalise": True, "server_lr": 0.5}]),
    "fedavg": ((0.01, 0.02, 0.04, 0.08), [{"local_steps": steps} for steps in (2, 5, 10)]),
    "ssgd": (FINE_LR_GRID, [{}]),
    "adpsgd": (LR_GRID, [{"graph": "ring"}, {"graph": "ring", "paced": "all"}, {"graph": "exponential"}]),
    "netmax": (LR_GRID, [{"period": period} for period in (5.0, 15.0, 45.0)]),
    "local": (FINE_LR_GRID, [{}]),
}


def run_trials(base: RunSpec, name: str, results: Path, jobs: int | None) -> pd.DataFrame:
    """Run all configurations of one algorithm and return a row for each, best first."""
    choices = {}
    for lr, hparams in product(*SEARCH_SPACES[name]):
        label = "-".join([f"lr-{lr}", *(f"{key}-{value}" for key, value in hparams.items())])
        choices[label] = AlgorithmConfig(name, label, hparams, lr=lr)
    if name == "local":  # stays far below the target, so only its final accuracy matters
        base = replace(base, horizon=replace(base.horizon, evaluate_every=base.horizon.time / 4))
    runs = [
        replace(
            base, experiment=name, algorithm=choice, seed=seed,
            workload=replace(base.workload, lr=choice.lr, validation=VALIDATION),
        )
        for choice, seed in product(choices.values(), SEEDS)
    ]  # fmt: skip
    if SimEngine(lambda progress: None, jobs=jobs).run(find_pending_runs(runs, results)):
        raise SystemExit(f"a trial failed; see {results / name}")
    rows = [
        {
            "algorithm": name,
            "lr": choices[result.algorithm].lr,
            "hyperparameters": json.dumps(choices[result.algorithm].hyper),
            "time": round(sum(result.times.values()) / len(SEEDS), 1),
            "final": round(result.final.value, 4),
        }
        for result in summarise(load_results(results, name, product(choices, SEEDS))).algorithms
    ]
    return pd.DataFrame(rows).sort_values(["time", "final"], ascending=[True, False])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--jobs", type=int, help="trials to run in parallel (default: one per core)")
    parser.add_argument("--results", type=Path, default=Path("results/four-regions-tuning"))
    args = parser.parse_args()
    _, (base, *_) = read_single(EXPERIMENTS / "four-regions.yaml", "sim")
    tables = []
    for name in SEARCH_SPACES:
        tables.append(run_trials(base, name, args.results, args.jobs))
        print(tables[-1].to_string(index=False), end="\n\n", flush=True)
    pd.concat(tables).to_csv(EXPERIMENTS / "four-regions-tuning.csv", index=False)


if __name__ == "__main__":
    main()
