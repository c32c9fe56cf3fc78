"""A short version of the fine-tuning guide, which prints its observations as JSON.

It runs in a directory with the `lora` template. Everything shares one process, since the imports take ten seconds.
"""

import json
import runpy
from functools import partial
from pathlib import Path

import numpy as np
import pandas as pd
from transformers import pipeline

import testbed as tb
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.yaml_loader import read_yaml
from testbed.workload.objective import Objective
from tests.support.cli import call_without_report


def score(folder):
    """Return the accuracy of a saved model on the test rows that the manual specifies."""
    tables = [pd.read_csv(file) for file in Path("tickets").glob("*.csv")]
    test = pd.concat(t.iloc[np.random.default_rng(0).permutation(len(t))[: round(0.2 * len(t))]] for t in tables)
    predictions = pipeline("text-classification", folder, device="cpu")(list(test["text"]), batch_size=32)
    return float((test["topic"] == [item["label"] for item in predictions]).mean())


def measure_largest_messages():
    """Return the size of each algorithm's largest message during its first steps."""
    settings = ["horizon.time=3 s", "compute.step=500 ms", "workload.batch_size=1", "algorithms.fedavg.local_steps=2"]
    runs = read_experiment(Path("tune.yaml"), "sim", settings=settings).runs
    objective = Objective.from_run(runs[0])
    sizes = {}
    for run in runs:
        result = simulate(run, partial(make_algorithm, run.algorithm), objective, lambda snapshot: None)
        sizes[run.algorithm.name] = max(row["bytes"] for row in result.rows["messages"])
    return sizes


def main():
    experiment = read_yaml(Path("tune.yaml")).value | {
        "name": "tune",
        "algorithms": [{"fedavg": {"local_steps": 5}}],
        "horizon": {"time": "12 s", "evaluate_every": "5 s", "target": "90%"},
        "torch": {"processes": 1},
    }
    results = call_without_report(tb.run, experiment, engine="sim", progress=False)
    saved = results.models.merge(results.metrics, on=["node", "time", "version"])
    template = runpy.run_path(str(Path("lora.py").resolve()))
    template["export"]("results/tune-sim", "fedavg", "tuned")

    template["build_model"].__globals__.update(MODEL="./tuned", LORA_RANK=0)
    model = template["build_model"](template["read_data"]())
    observed = {
        "reported": float(saved["accuracy"].iloc[-1]),
        "reloaded": score("tuned"),
        "messages": measure_largest_messages(),
        "head": [name for name, parameter in model.named_parameters() if parameter.requires_grad],
    }
    print(json.dumps(observed))


if __name__ == "__main__":
    main()
