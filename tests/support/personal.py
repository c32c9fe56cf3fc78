"""A personalised algorithm that saves every model that it submits, and a plain loop that scores those models."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.measures.curves import compute_target_scores
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.metric import MetricConfig
from testbed.spec.run import AlgorithmConfig, Failure, RunSpec, Workload
from testbed.workload.objective import Objective
from tests.support.small_runs import make_small_run

ALGORITHM = """
import numpy as np

from testbed.api import Algorithm


class Staggered(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for second in range(node.rank + 1, 6):
            await node.sleep(second - 0.5 - node.now())
            model = await node.train(model, steps=3)
            node.snapshot(model, second)
            np.save(f"{node.name}-{second}.npy", model)
        await node.sleep(10)
"""
WORKLOAD = Workload("digits", "softmax", 16, 0.1, partition={"classes": 4}, metrics=(MetricConfig("personal"),))


def make_personal_run(directory: Path, engine: str) -> RunSpec:
    """Return a run in which worker i first submits a model before second i, and w1 crashes after second 3."""
    file = directory / "staggered.py"
    file.write_text(ALGORITHM)
    horizon = Horizon(5, 1, 0.9, "personal", score="workers")
    run = make_small_run(workload=WORKLOAD, horizon=horizon, failures=(Failure("w1", 3.2),), engine=engine)
    return replace(run, algorithm=AlgorithmConfig("staggered", "staggered", {}, str(file)))


def weigh_classes(objective: Objective, rank: int, predictions: np.ndarray) -> float:
    """Return the mean, over a worker's training samples, of the test accuracy on each sample's class."""
    data = objective.data
    labels = data.train_labels[objective.parts[rank]]
    return float(np.mean([np.mean(predictions[data.test_labels == label] == label) for label in labels]))


def check_against_plain_loop(run: RunSpec, root: Path) -> None:
    """Assert that the curve and each worker's own rows have the scores of the saved models."""
    run_dir = RunDir.for_run(root, run)
    objective = Objective.from_run(run)
    inputs, _ = objective.reader.read_test(0, len(objective.data.test_labels))
    models = dict.fromkeys(run.network.workers, objective.initial)
    curve = []
    own_rows = {}
    for second in range(6):
        accuracies = []
        for rank, worker in enumerate(models):
            file = run_dir.path / f"{worker}-{second}.npy"
            if file.exists():
                models[worker] = np.load(file)
            logits = inputs.reshape(-1, 64) @ models[worker][:640].reshape(10, 64).T + models[worker][640:]
            accuracies.append(weigh_classes(objective, rank, logits.argmax(axis=1)))
            if file.exists():
                own_rows[second, worker, worker] = accuracies[-1]
        curve.append(np.mean(accuracies))

    assert len(own_rows) == 3 + 4 + 3
    assert compute_target_scores(load_results(root, "small"))["score"].tolist() == pytest.approx(curve)
    rows = pd.read_parquet(run_dir.table_path("by_worker")).query("time >= 1 and node != '(mean)'")
    assert rows.set_index(["time", "node", "worker"])["accuracy"].to_dict() == pytest.approx(own_rows)
