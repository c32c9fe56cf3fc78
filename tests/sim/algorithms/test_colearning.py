"""Tests for co-learning."""

from itertools import pairwise

import numpy as np

from algorithms.colearning import CoLearning, Hyper
from tests.support.quadratic import WORKLOAD, get_models, get_notes, solve


def test_period_doubles_on_all_workers_as_model_converges() -> None:
    hyper = Hyper(5, most_steps=30, settled=0.05)
    result, problem = solve(CoLearning, hyper, speeds=(1.0, 1.2, 2.0, 3.0), horizon=40.0)
    step_counts = [get_notes(result, "steps", f"w{rank + 1}") for rank in range(4)]
    assert all(local[: len(step_counts[3])] == step_counts[3] for local in step_counts)
    history = {0: problem.initial, **get_models(result, "w1")}
    expected = 5
    for version, (before, after) in enumerate(pairwise(history.values())):
        assert step_counts[0][version] == expected
        if np.linalg.norm(after - before) < 0.05 * np.linalg.norm(before):
            expected = min(2 * expected, 30)
    assert sorted(set(step_counts[0])) == [5, 10, 20, 30]


def test_learning_rate_is_cyclical() -> None:
    result, problem = solve(CoLearning, Hyper(4, settled=0.0, low=0.5))
    model = problem.initial.astype(np.float64)
    for version in range(1, 5):
        trained = [model] * 4
        for step in range(4):
            rate = WORKLOAD.lr * 0.5 ** (step / 4)
            trained = [local - rate * problem.exact_grad(local, rank) for rank, local in enumerate(trained)]
        model = np.mean(trained, axis=0)
        np.testing.assert_allclose(get_models(result, "w1")[version], model, atol=1e-5)
