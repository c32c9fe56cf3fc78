"""PowerSGD: exact where the rank is full, and nothing is lost where it is not."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.powersgd import Hyper, PowerSGD
from tests.sim.peers import Pushed
from tests.support.quadratic import models, solve


@pytest.mark.parametrize("rank", [1, 2, 5])
def test_a_step_on_weights_has_the_rank_and_biases_are_exact(rank: int) -> None:
    left, problem = solve(PowerSGD, Hyper(rank=rank))
    weights, biases = problem.tensors
    first = (problem.initial - models(left, "w1")[1]) / 0.1
    mean = problem.mean_slope(problem.initial.astype(np.float64))
    assert np.linalg.matrix_rank(first[weights.start : weights.stop].reshape(weights.shape), tol=1e-3) == rank
    np.testing.assert_allclose(first[biases.start : biases.stop], mean[biases.start : biases.stop], atol=1e-4)


def test_steps_follow_the_equations_with_errors_of_ones_own() -> None:
    left, problem = solve(PowerSGD, Hyper(rank=2))
    shown, model = models(left, "w1"), problem.initial.astype(np.float64)
    right = np.random.default_rng(0).normal(size=(64, 2))  # Q, as every worker begins
    errors = np.zeros((4, 10, 64))
    for version in range(1, 7):
        slopes = np.array([problem.slope(model, rank) for rank in range(4)])
        wanted = slopes[:, :640].reshape(4, 10, 64) + errors
        basis = np.linalg.qr(np.mean([one @ right for one in wanted], axis=0))[0]
        own = [one.T @ basis for one in wanted]
        errors = np.array([one - basis @ part.T for one, part in zip(wanted, own, strict=True)])
        right = np.mean(own, axis=0)
        model = model - 0.1 * np.concatenate([(basis @ right.T).ravel(), slopes[:, 640:].mean(axis=0)])
        np.testing.assert_allclose(shown[version], model, rtol=1e-3, atol=1e-4)


def test_what_was_not_sent_comes_later() -> None:
    # Gradients that never change: after many steps the model has moved along all of them but a bounded rest.
    problem = Pushed(4)
    left, _ = solve(PowerSGD, Hyper(rank=2), problem=problem, horizon=60.0)
    shown, mean = models(left, "w1"), problem.direction.mean(axis=0)
    missing = [
        np.linalg.norm((problem.initial - shown[version]) / 0.1 - version * mean) / np.linalg.norm(mean)
        for version in (1, 40, 80, 160)
    ]
    assert missing[0] > 0.5  # without what is left over, 160 steps would miss 160 times that
    assert max(missing[1:]) < 10
