"""Tests for PowerSGD."""

import numpy as np
import pytest

from algorithms.powersgd import Hyper, PowerSGD
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import get_models, solve


@pytest.mark.parametrize("rank", [1, 2, 5])
def test_weight_update_is_low_rank_and_bias_update_is_exact(rank: int) -> None:
    result, problem = solve(PowerSGD, Hyper(rank=rank))
    weights, biases = problem.tensors
    first = (problem.initial - get_models(result, "w1")[1]) / 0.1
    mean = problem.mean_grad(problem.initial.astype(np.float64))
    assert np.linalg.matrix_rank(first[weights.start : weights.stop].reshape(weights.shape), tol=1e-3) == rank
    np.testing.assert_allclose(first[biases.start : biases.stop], mean[biases.start : biases.stop], atol=1e-4)


def test_matches_reference() -> None:
    result, problem = solve(PowerSGD, Hyper(rank=2))
    history, model = get_models(result, "w1"), problem.initial.astype(np.float64)
    q = np.random.default_rng(0).normal(size=(64, 2))  # initial Q
    errors = np.zeros((4, 10, 64))
    for version in range(1, 7):
        grads = np.array([problem.exact_grad(model, rank) for rank in range(4)])
        ms = grads[:, :640].reshape(4, 10, 64) + errors
        basis = np.linalg.qr(np.mean([m @ q for m in ms], axis=0))[0]
        rs = [m.T @ basis for m in ms]
        errors = np.array([m - basis @ r.T for m, r in zip(ms, rs, strict=True)])
        q = np.mean(rs, axis=0)
        model = model - 0.1 * np.concatenate([(basis @ q.T).ravel(), grads[:, 640:].mean(axis=0)])
        np.testing.assert_allclose(history[version], model, rtol=1e-3, atol=1e-4)


def test_error_feedback_bounds_residual() -> None:
    # With constant gradients, the total update must stay within a bounded residual of the exact sum.
    problem = ConstantGradient(4)
    result, _ = solve(PowerSGD, Hyper(rank=2), problem=problem, horizon=60.0)
    history, mean = get_models(result, "w1"), problem.direction.mean(axis=0)
    residual = [
        np.linalg.norm((problem.initial - history[version]) / 0.1 - version * mean) / np.linalg.norm(mean)
        for version in (1, 40, 80, 160)
    ]
    assert residual[0] > 0.5  # would grow linearly without error feedback
    assert max(residual[1:]) < 10
