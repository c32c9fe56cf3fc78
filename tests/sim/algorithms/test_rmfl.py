"""Tests for RMFL."""

from dataclasses import replace

import numpy as np
import pytest

from algorithms.rmfl import RMFL, Hyper
from algorithms.ssgd import SSGD
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve


@pytest.mark.parametrize("reverse", [True, False])
def test_one_local_step_is_ssgd_with_momentum(reverse):
    expected = solve(SSGD, problem=Quadratic(4, replace(WORKLOAD, momentum=0.9)), horizon=1)[0]
    result = solve(RMFL, Hyper(local_steps=1, reverse=reverse), horizon=1)[0]
    np.testing.assert_allclose(get_models(result, "server")[15], get_models(expected, "server")[15], atol=1e-5)


def test_first_gradient_has_the_largest_weight():
    result, problem = solve(RMFL, Hyper(local_steps=2, beta=0.5), workers=1, horizon=0.3)
    x, momentum = problem.initial.astype(np.float64), 0
    for _ in range(3):
        first = problem.exact_grad(x, 0)
        second = problem.exact_grad(x - 0.1 * (momentum / 2 + first), 0)
        x = x - 0.1 * (0.75 * momentum + 1.5 * first + second)
        momentum = momentum / 4 + first + second / 2
    np.testing.assert_allclose(get_models(result, "server")[3], x, atol=1e-5)


def test_reversal_reduces_client_drift():
    problem = Quadratic(4, replace(WORKLOAD, lr=0.01))
    optimum = (problem.curvature * problem.optimum).sum(axis=0) / problem.curvature.sum(axis=0)
    reversed_error, ordinary_error = (
        np.linalg.norm(solve(RMFL, Hyper(reverse=reverse), problem=problem, horizon=9)[0].snapshots[-1].model - optimum)
        for reverse in (True, False)
    )
    assert reversed_error < 0.9 * ordinary_error
