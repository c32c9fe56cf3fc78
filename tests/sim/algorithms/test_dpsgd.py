"""Tests for the fixed points and mean dynamics of D-PSGD and its momentum variants."""

import dataclasses
from functools import cache

import numpy as np
import pytest

from algorithms.dpsgd import DPSGD, Hyper
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, get_models, solve

pytestmark = pytest.mark.exhaustive

LR, BETA, NUM_WORKERS = 0.2, 0.5, 5
RING = np.array(
    [
        [1 / 3 if (i - j) % NUM_WORKERS in (0, 1, NUM_WORKERS - 1) else 0 for j in range(NUM_WORKERS)]
        for i in range(NUM_WORKERS)
    ]
)


def build_problem() -> Quadratic:
    return Quadratic(NUM_WORKERS, dataclasses.replace(WORKLOAD, lr=LR), curvature=(0.5, 1.5))


def run(hyper: Hyper, seconds: float = 8.0) -> Trial:
    return solve(DPSGD, hyper, workers=NUM_WORKERS, problem=build_problem(), horizon=seconds)[0]


def stack_models(result: Trial, version: int) -> Reference:
    return np.stack([get_models(result, f"w{rank + 1}")[version] for rank in range(NUM_WORKERS)]).astype(np.float64)


@cache
def solve_fixed_point(rate: float, step_first: bool) -> Reference:
    """Solve x = W (x - e A (x - b)) if `step_first`, else x = W x - e A (x - b), separately for each parameter."""
    identity, quadratic = np.eye(NUM_WORKERS), build_problem()
    models = np.empty((NUM_WORKERS, quadratic.dimension))
    for index in range(quadratic.dimension):
        step = rate * np.diag(quadratic.curvature[:, index])
        step = RING @ step if step_first else step
        models[:, index] = np.linalg.solve(identity - RING + step, step @ quadratic.optimum[:, index])
    return models


def compute_optimum() -> Reference:
    """Return the global optimum, replicated for each worker."""
    quadratic = build_problem()
    best = (quadratic.curvature * quadratic.optimum).sum(axis=0) / quadratic.curvature.sum(axis=0)
    return np.tile(best, (NUM_WORKERS, 1))


@pytest.mark.parametrize(
    ("hyper", "expected"),
    [
        (Hyper(), solve_fixed_point(LR, step_first=False)),
        (Hyper("heavy-ball", BETA, shared=0.0), solve_fixed_point(LR, step_first=False)),
        (Hyper("heavy-ball", BETA, shared=0.5), solve_fixed_point(LR, step_first=False)),
        (Hyper("local", 0.0), solve_fixed_point(LR, step_first=True)),
        (Hyper("quasi-global", BETA), solve_fixed_point(LR, step_first=True)),
        (Hyper("decentlam", BETA), solve_fixed_point(LR, step_first=True)),
        (Hyper("local", BETA), solve_fixed_point(LR / (1 - BETA), step_first=True)),
        (Hyper("local", BETA, nesterov=1.0), solve_fixed_point(LR / (1 - BETA), step_first=True)),
        (Hyper("tracking", BETA), compute_optimum()),
    ],
    ids=lambda value: f"{value.momentum} {value.beta} {value.nesterov} {value.shared}" if type(value) is Hyper else "",
)
def test_converges_to_analytic_fixed_point(hyper: Hyper, expected: Reference) -> None:
    result = run(hyper)
    np.testing.assert_allclose(stack_models(result, max(get_models(result, "w1")) - 1), expected, rtol=0, atol=2e-4)


def test_local_momentum_increases_bias() -> None:
    """Compares the analytic fixed points verified above."""
    near, far = (np.mean((solve_fixed_point(rate, True) - compute_optimum()) ** 2) for rate in (LR, LR / (1 - BETA)))
    assert 0 < near < far


@pytest.mark.parametrize("momentum", ["heavy-ball", "tracking"])
def test_mean_follows_centralised_momentum_sgd(momentum: str) -> None:
    """Mixing preserves the mean, which follows m = b m + mean gradient;  x = x - e m."""
    result, quadratic = run(Hyper(momentum, BETA), 1.0), build_problem()  # type: ignore[arg-type]
    replicas = np.tile(quadratic.initial.astype(np.float64), (NUM_WORKERS, 1))
    mean, velocity = replicas.mean(axis=0), np.zeros(quadratic.dimension)
    for version in range(1, 11):
        gradients = [quadratic.exact_grad(replicas[rank], rank) for rank in range(NUM_WORKERS)]
        velocity = BETA * velocity + np.mean(gradients, axis=0)
        mean = mean - LR * velocity
        replicas = stack_models(result, version)
        np.testing.assert_allclose(replicas.mean(axis=0), mean, rtol=0, atol=1e-5)


@pytest.mark.parametrize("nesterov", [0.0, 0.5, 1.0])
def test_local_momentum_matches_unified_momentum(nesterov: float) -> None:
    """y = x - e g;  z = x - s e g;  x = y + b (z - z_prev): heavy ball for s = 0, Nesterov's for s = 1."""
    result, quadratic = solve(DPSGD, Hyper("local", BETA, nesterov=nesterov), workers=1, horizon=1.0)
    model = quadratic.initial.astype(np.float64)
    z = model
    for version in range(1, 20):
        step = WORKLOAD.lr * quadratic.exact_grad(model, 0)
        z_prev, z = z, model - nesterov * step
        model = model - step + BETA * (z - z_prev)
        np.testing.assert_allclose(get_models(result, "w1")[version], model, rtol=0, atol=1e-5)


def test_complete_graph_reduces_to_fedavg() -> None:
    result, quadratic = run(Hyper("local", 0.0, graph="complete", local_steps=3), 1.0), build_problem()
    model = quadratic.initial.astype(np.float64)
    for version in (3, 6, 9):
        model = np.mean([quadratic.run_local_sgd(model, rank, 3) for rank in range(NUM_WORKERS)], axis=0)
        np.testing.assert_allclose(stack_models(result, version), np.tile(model, (NUM_WORKERS, 1)), rtol=0, atol=1e-5)
    assert {row["version"] for row in result.messages} >= {3, 6, 9} and not any(
        row["version"] % 3 for row in result.messages
    )


def test_rejects_local_steps_with_other_momentum() -> None:
    with pytest.raises(ValueError, match="need momentum: local"):
        Hyper("tracking", local_steps=5)
