"""DiLoCo against its equations, on a problem to work out by hand."""

from __future__ import annotations

import dataclasses
from typing import Any

import numpy as np
import pytest

from algorithms.allreduce import Allreduce
from algorithms.diloco import DiLoCo, Hyper
from algorithms.fedavg import FedAvg
from algorithms.fedavg import Hyper as FedAvgHyper
from testbed.api import Algorithm, Node
from tests.support.quadratic import WORKLOAD, Quadratic, models, solve

CLOSE = {"rtol": 1e-4, "atol": 1e-5}


def outer(problem: Quadratic, rounds: int, steps: int, lr: float, momentum: float, nesterov: bool) -> np.ndarray:
    """The shared model in double precision."""
    model = problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for _ in range(rounds):
        change = np.mean([model - problem.after(model, rank, steps) for rank in range(len(problem.parts))], axis=0)
        velocity = momentum * velocity + change
        model = model - lr * (change + momentum * velocity if nesterov else velocity)
    return model


@pytest.mark.parametrize("nesterov", [True, False])
def test_all_follow_the_mean_change_with_momentum(nesterov: bool) -> None:
    left, problem = solve(DiLoCo, Hyper(local_steps=5, nesterov=nesterov), horizon=3.0)
    shown = models(left, "w1")
    assert len(shown) >= 4
    for version in (1, 2, 4):
        np.testing.assert_allclose(shown[version], outer(problem, version, 5, 0.7, 0.9, nesterov), **CLOSE)


def test_a_full_step_without_momentum_is_federated_averaging() -> None:
    ours, _ = solve(DiLoCo, Hyper(local_steps=5, outer_lr=1.0, outer_momentum=0.0), horizon=2.0)
    theirs, _ = solve(FedAvg, FedAvgHyper(local_steps=5), horizon=2.0)
    shown, averaged = models(ours, "w1"), models(theirs, "server")
    for version in (1, 2, 3):
        np.testing.assert_allclose(shown[version], averaged[version], **CLOSE)


def test_slow_momentum_counts_in_local_learning_rates() -> None:
    # SlowMo:  v = m v + D / lr;  x = x - e lr v.  Rounds of 4 workers, 5 steps and 16 samples are 320 samples.
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, lr_drops=((640, 0.1),)))
    hyper = Hyper(local_steps=5, outer_lr=1.0, outer_momentum=0.6, nesterov=False)
    left, _ = solve(DiLoCo, hyper, problem=problem, horizon=3.0)
    shown, model = models(left, "w1"), problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for version, rate in enumerate((0.1, 0.1, 0.01, 0.01), 1):
        ends = []
        for rank in range(4):
            own = model
            for _ in range(5):
                own = own - rate * problem.slope(own, rank)
            ends.append(own)
        velocity = 0.6 * velocity + (model - np.mean(ends, axis=0)) / rate
        model = model - rate * velocity
        np.testing.assert_allclose(shown[version], model, **CLOSE)


def test_synchronous_steps_are_those_of_an_allreduce_whatever_the_momentum() -> None:
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, momentum=0.9))
    ours, _ = solve(DiLoCo, Hyper(local_steps=5, synchronous_steps=20), problem=problem, horizon=5.0)
    theirs, _ = solve(Allreduce, problem=problem, horizon=5.0)
    shown, expected = models(ours, "w1"), models(theirs, "w1")
    for version in (1, 5, 20):
        np.testing.assert_allclose(shown[version], expected[version], **CLOSE)
    assert np.abs(shown[21] - expected[21]).max() > 0.01  # then local steps begin


def test_replicas_are_equal_and_local_momenta_go_on() -> None:
    class EveryReplica(DiLoCo):
        async def worker(self, node: Node) -> None:
            node.rank = 0  # so that each shows its model
            await super().worker(node)

    kind: type[Algorithm[Any]] = EveryReplica
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, momentum=0.5))
    left, _ = solve(kind, Hyper(local_steps=2, outer_lr=1.0, outer_momentum=0.0), problem=problem)
    shown = [models(left, f"w{rank + 1}") for rank in range(4)]
    model, velocities = problem.initial.astype(np.float64), [np.zeros(problem.dimension)] * 4
    for version in (1, 2, 3, 4):
        assert len({replica[version].tobytes() for replica in shown}) == 1
        ends = [model] * 4
        for rank in [*range(4)] * 2:
            velocities[rank] = 0.5 * velocities[rank] + problem.slope(ends[rank], rank)
            ends[rank] = ends[rank] - 0.1 * velocities[rank]
        model = np.mean(ends, axis=0)
        np.testing.assert_allclose(shown[0][version], model, **CLOSE)


def test_an_eager_worker_alone_has_nothing_to_wait_for() -> None:
    eager, _ = solve(DiLoCo, Hyper(local_steps=5, eager=True), workers=1)
    patient, _ = solve(DiLoCo, Hyper(local_steps=5), workers=1)
    for version in (1, 2, 10):
        np.testing.assert_allclose(models(eager, "w1")[version], models(patient, "w1")[version], **CLOSE)


def test_eager_workers_differ_by_their_own_fresh_changes() -> None:
    # Without momentum, x_i - x_j = -(e / N) (D_i - D_j) after every round: all else they have taken in is the same.
    left, problem = solve(DiLoCo, Hyper(local_steps=5, outer_lr=0.7, outer_momentum=0.0, eager=True), horizon=3.0)
    first, second = models(left, "w1"), models(left, "w2")
    for version in (1, 2, 3):
        begun = [problem.initial if version == 1 else mine[version - 1] for mine in (first, second)]
        changes = [model - problem.after(model.astype(np.float64), rank, 5) for rank, model in enumerate(begun)]
        expected = -0.7 / len(problem.parts) * (changes[0] - changes[1])
        np.testing.assert_allclose(first[version] - second[version], expected, rtol=1e-3, atol=1e-4)


def test_eager_workers_do_not_wait_for_a_slow_network() -> None:
    patient, _ = solve(DiLoCo, Hyper(local_steps=5), horizon=10.0)
    eager, _ = solve(DiLoCo, Hyper(local_steps=5, eager=True), horizon=10.0)
    assert max(models(eager, "w1")) > 1.2 * max(models(patient, "w1"))


@pytest.mark.parametrize(("steps", "momentum", "settles"), [(5, 0.9, True), (30, 0.9, False), (30, 0.5, True)])
def test_eager_workers_overshoot_after_long_rounds(steps: int, momentum: float, settles: bool) -> None:
    # All have the same curvature, so local steps go a share c = 1 - 0.9^H of the way to a worker's optimum. With x' as
    # the mean model of a round ago, that of now follows  D = c (x + 3 x') / 4;  v = m v + D;  x = x - 0.7 (D + m v).
    # Its largest eigenvalue is above 1 from c = 0.59 on with m = 0.9, and with m = 0.5 for no c below 1.
    problem = Quadratic(4, curvature=(1.0, 1.0))
    hyper = Hyper(local_steps=steps, outer_momentum=momentum, eager=True)
    left, _ = solve(DiLoCo, hyper, problem=problem, horizon=35.0)
    optimum, share = problem.optimum.mean(axis=0), 1 - 0.9**steps
    away, change, velocity = problem.initial - optimum, 0.0, 0.0
    for version in range(1, 51):
        change, earlier = share * away, change
        mean = (change + 3 * earlier) / 4
        velocity = momentum * velocity + mean
        away = away - 0.7 * (mean + momentum * velocity)
        shown = np.mean([models(left, f"w{rank}")[version] for rank in range(1, 5)], axis=0)
        np.testing.assert_allclose(shown - optimum, away, rtol=1e-3, atol=1e-3)
    assert (np.linalg.norm(away) < np.linalg.norm(problem.initial - optimum)) == settles
