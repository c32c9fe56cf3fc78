"""Tests for DiLoCo on a quadratic objective."""

import dataclasses
from typing import Any

import numpy as np
import pytest

from algorithms.allreduce import Allreduce
from algorithms.diloco import DiLoCo, Hyper
from algorithms.fedavg import FedAvg
from algorithms.fedavg import Hyper as FedAvgHyper
from testbed.api import Algorithm, Node
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve

TOLERANCE = {"rtol": 1e-4, "atol": 1e-5}


def compute_reference(
    problem: Quadratic, rounds: int, steps: int, lr: float, momentum: float, nesterov: bool
) -> np.ndarray:
    """Compute the expected global model in float64."""
    model = problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for _ in range(rounds):
        delta = np.mean(
            [model - problem.run_local_sgd(model, rank, steps) for rank in range(len(problem.parts))], axis=0
        )
        velocity = momentum * velocity + delta
        model = model - lr * (delta + momentum * velocity if nesterov else velocity)
    return model


@pytest.mark.parametrize("nesterov", [True, False])
def test_matches_reference(nesterov: bool) -> None:
    result, problem = solve(DiLoCo, Hyper(local_steps=5, nesterov=nesterov), horizon=3.0)
    history = get_models(result, "w1")
    assert len(history) >= 4
    for version in (1, 2, 4):
        np.testing.assert_allclose(
            history[version], compute_reference(problem, version, 5, 0.7, 0.9, nesterov), **TOLERANCE
        )


def test_reduces_to_fedavg() -> None:
    result, _ = solve(DiLoCo, Hyper(local_steps=5, outer_lr=1.0, outer_momentum=0.0), horizon=2.0)
    baseline, _ = solve(FedAvg, FedAvgHyper(local_steps=5), horizon=2.0)
    history, averaged = get_models(result, "w1"), get_models(baseline, "server")
    for version in (1, 2, 3):
        np.testing.assert_allclose(history[version], averaged[version], **TOLERANCE)


def test_slowmo_rescales_momentum_with_learning_rate() -> None:
    # SlowMo:  v = m v + D / lr;  x = x - e lr v.  Rounds of 4 workers, 5 steps and 16 samples are 320 samples.
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, lr_drops=((640, 0.1),)))
    hyper = Hyper(local_steps=5, outer_lr=1.0, outer_momentum=0.6, nesterov=False)
    result, _ = solve(DiLoCo, hyper, problem=problem, horizon=3.0)
    history, model = get_models(result, "w1"), problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for version, rate in enumerate((0.1, 0.1, 0.01, 0.01), 1):
        local_models = []
        for rank in range(4):
            local = model
            for _ in range(5):
                local = local - rate * problem.exact_grad(local, rank)
            local_models.append(local)
        velocity = 0.6 * velocity + (model - np.mean(local_models, axis=0)) / rate
        model = model - rate * velocity
        np.testing.assert_allclose(history[version], model, **TOLERANCE)


def test_warm_up_matches_allreduce() -> None:
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, momentum=0.9))
    result, _ = solve(DiLoCo, Hyper(local_steps=5, synchronous_steps=20), problem=problem, horizon=5.0)
    baseline, _ = solve(Allreduce, problem=problem, horizon=5.0)
    history, expected = get_models(result, "w1"), get_models(baseline, "w1")
    for version in (1, 5, 20):
        np.testing.assert_allclose(history[version], expected[version], **TOLERANCE)
    assert np.abs(history[21] - expected[21]).max() > 0.01  # then local steps begin


def test_replicas_are_identical_and_inner_momentum_persists() -> None:
    class EveryReplica(DiLoCo):
        async def worker(self, node: Node) -> None:
            node.rank = 0  # make every worker submit snapshots
            await super().worker(node)

    cls: type[Algorithm[Any]] = EveryReplica
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, momentum=0.5))
    result, _ = solve(cls, Hyper(local_steps=2, outer_lr=1.0, outer_momentum=0.0), problem=problem)
    history = [get_models(result, f"w{rank + 1}") for rank in range(4)]
    model, velocities = problem.initial.astype(np.float64), [np.zeros(problem.dimension)] * 4
    for version in (1, 2, 3, 4):
        assert len({replica[version].tobytes() for replica in history}) == 1
        local_models = [model] * 4
        for rank in [*range(4)] * 2:
            velocities[rank] = 0.5 * velocities[rank] + problem.exact_grad(local_models[rank], rank)
            local_models[rank] = local_models[rank] - 0.1 * velocities[rank]
        model = np.mean(local_models, axis=0)
        np.testing.assert_allclose(history[0][version], model, **TOLERANCE)


def test_eager_has_no_effect_with_one_worker() -> None:
    eager, _ = solve(DiLoCo, Hyper(local_steps=5, eager=True), workers=1)
    blocking, _ = solve(DiLoCo, Hyper(local_steps=5), workers=1)
    for version in (1, 2, 10):
        np.testing.assert_allclose(get_models(eager, "w1")[version], get_models(blocking, "w1")[version], **TOLERANCE)


def test_eager_replicas_differ_by_latest_pseudo_gradient() -> None:
    # Without momentum, x_i - x_j = -(e / N) (D_i - D_j) after every round, because all other terms cancel.
    result, problem = solve(DiLoCo, Hyper(local_steps=5, outer_lr=0.7, outer_momentum=0.0, eager=True), horizon=3.0)
    first, second = get_models(result, "w1"), get_models(result, "w2")
    for version in (1, 2, 3):
        initial = [problem.initial if version == 1 else replica[version - 1] for replica in (first, second)]
        deltas = [
            model - problem.run_local_sgd(model.astype(np.float64), rank, 5) for rank, model in enumerate(initial)
        ]
        expected = -0.7 / len(problem.parts) * (deltas[0] - deltas[1])
        np.testing.assert_allclose(first[version] - second[version], expected, rtol=1e-3, atol=1e-4)


def test_eager_hides_communication() -> None:
    blocking, _ = solve(DiLoCo, Hyper(local_steps=5), horizon=10.0)
    eager, _ = solve(DiLoCo, Hyper(local_steps=5, eager=True), horizon=10.0)
    assert max(get_models(eager, "w1")) > 1.2 * max(get_models(blocking, "w1"))


@pytest.mark.parametrize(("steps", "momentum", "converges"), [(5, 0.9, True), (30, 0.9, False), (30, 0.5, True)])
def test_eager_diverges_with_long_rounds(steps: int, momentum: float, converges: bool) -> None:
    # With equal curvature, a round covers c = 1 - 0.9^H of the distance to a worker's optimum. The mean model x, with
    # previous value x', follows  D = c (x + 3 x') / 4;  v = m v + D;  x = x - 0.7 (D + m v).
    # The spectral radius exceeds 1 for c > 0.59 if m = 0.9, and for no c < 1 if m = 0.5.
    problem = Quadratic(4, curvature=(1.0, 1.0))
    hyper = Hyper(local_steps=steps, outer_momentum=momentum, eager=True)
    result, _ = solve(DiLoCo, hyper, problem=problem, horizon=35.0)
    optimum, fraction = problem.optimum.mean(axis=0), 1 - 0.9**steps
    error, delta, velocity = problem.initial - optimum, 0.0, 0.0
    for version in range(1, 51):
        delta, previous = fraction * error, delta
        mean = (delta + 3 * previous) / 4
        velocity = momentum * velocity + mean
        error = error - 0.7 * (mean + momentum * velocity)
        actual = np.mean([get_models(result, f"w{rank}")[version] for rank in range(1, 5)], axis=0)
        np.testing.assert_allclose(actual - optimum, error, rtol=1e-3, atol=1e-3)
    assert (np.linalg.norm(error) < np.linalg.norm(problem.initial - optimum)) == converges
