"""Tests for Hermes."""

import dataclasses

import numpy as np
import pytest

from algorithms.hermes import Hermes, Hyper
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, get_models, solve

SPEEDS = (1.0, 1.1, 1.2, 1.3, 9.0)


def test_pushes_when_z_score_reaches_threshold() -> None:
    """At a low learning rate the loss falls linearly, so the last of n losses has z = -sqrt(3 (n - 1) / (n + 1)): -1.22
    for n = 3 and -1.34 for n = 4.
    """
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, lr=0.001))
    result, _ = solve(Hermes, Hyper(2), problem=problem, speeds=SPEEDS[:4])
    for worker in ("w1", "w4"):
        assert set(count_steps_per_push(result, worker)) == {4 * 2}


@pytest.mark.parametrize("threshold", [-0.99, 100.0])
def test_lenient_threshold_pushes_every_second_round(threshold: float) -> None:
    """The lower of two losses has z = -1."""
    result, _ = solve(Hermes, Hyper(5, threshold), workers=1, horizon=3.0)
    assert set(count_steps_per_push(result, "w1")) == {2 * 5}


def test_server_weights_by_inverse_loss() -> None:
    """Version 1 is the first pushed model, and version 2 is a weighted mean of two."""
    result, problem = solve(Hermes, Hyper(1, -0.9), workers=2, speeds=(1.0, 1.5), horizon=3.0)
    start, history = problem.initial.astype(np.float64), get_models(result, "server")

    def loss(model: Reference, rank: int) -> float:
        return 0.5 * float(problem.exact_grad(model, rank) @ (model - problem.optimum[rank]))

    pushed = [problem.run_local_sgd(start, rank, 2) for rank in range(2)]
    losses = [loss(problem.run_local_sgd(start, rank, 1), rank) for rank in range(2)]  # before the second step
    np.testing.assert_allclose(history[1], pushed[0], atol=1e-5)
    np.testing.assert_allclose(history[2], np.average(pushed, axis=0, weights=1 / np.array(losses)), atol=1e-5)


def test_outlier_step_count_is_rescaled() -> None:
    """Times of 1, 1.1, 1.2, 1.3 and 9 have the quartiles 1.1 and 1.3, and the median 1.2."""
    result, _ = solve(Hermes, Hyper(15, -0.9), workers=5, speeds=SPEEDS, horizon=15.0)
    first, *later = count_steps_per_push(result, "w5")
    assert first == 2 * 15 and set(later) == {2 * 2}  # two rounds of 15 * 1.2 / 9 steps


def count_steps_per_push(result: Trial, worker: str) -> list[int]:
    """Count the steps between each push and the preceding reply."""
    sent = [row["sent"] for row in result.messages if row["source"] == worker]
    replies = [row["arrived"] for row in result.messages if row["target"] == worker]
    ends = [row["end"] for row in result.spans if (row["node"], row["phase"]) == (worker, "compute")]
    assert len(sent) > 3 and len(sent) - len(replies) in (0, 1)
    return [sum(since < end <= until for end in ends) for since, until in zip([0.0, *replies], sent, strict=False)]
