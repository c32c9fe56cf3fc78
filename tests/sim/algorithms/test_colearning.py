"""Co-learning: rounds grow when the common model settles, and the rate falls within each."""

from __future__ import annotations

from itertools import pairwise

import numpy as np

from algorithms.colearning import CoLearning, Hyper
from tests.support.quadratic import WORKLOAD, models, notes, solve


def test_rounds_double_once_the_model_settles_and_are_the_same_for_all() -> None:
    hyper = Hyper(5, most_steps=30, settled=0.05)
    left, problem = solve(CoLearning, hyper, speeds=(1.0, 1.2, 2.0, 3.0), horizon=40.0)
    taken = [notes(left, "steps", f"w{rank + 1}") for rank in range(4)]
    assert all(own[: len(taken[3])] == taken[3] for own in taken)
    shown = {0: problem.initial, **models(left, "w1")}
    expected = 5
    for version, (before, after) in enumerate(pairwise(shown.values())):
        assert taken[0][version] == expected
        if np.linalg.norm(after - before) < 0.05 * np.linalg.norm(before):
            expected = min(2 * expected, 30)
    assert sorted(set(taken[0])) == [5, 10, 20, 30]


def test_the_rate_falls_within_a_round_and_starts_anew() -> None:
    left, problem = solve(CoLearning, Hyper(4, settled=0.0, low=0.5))
    model = problem.initial.astype(np.float64)
    for version in range(1, 5):
        trained = [model] * 4
        for step in range(4):
            rate = WORKLOAD.lr * 0.5 ** (step / 4)
            trained = [own - rate * problem.slope(own, rank) for rank, own in enumerate(trained)]
        model = np.mean(trained, axis=0)
        np.testing.assert_allclose(models(left, "w1")[version], model, atol=1e-5)
