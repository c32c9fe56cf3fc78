"""D-PSGD: where each kind of momentum comes to rest, and how the mean of all models gets there."""

from __future__ import annotations

import dataclasses
from functools import cache

import numpy as np
import pytest

from algorithms.dpsgd import DPSGD, Hyper
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, models, solve

RATE, BETA, PEERS = 0.2, 0.5, 5
RING = np.array([[1 / 3 if (i - j) % PEERS in (0, 1, PEERS - 1) else 0 for j in range(PEERS)] for i in range(PEERS)])


def problem() -> Quadratic:
    return Quadratic(PEERS, dataclasses.replace(WORKLOAD, lr=RATE), curvature=(0.5, 1.5))


def run(hyper: Hyper, seconds: float = 8.0) -> Trial:
    return solve(DPSGD, hyper, workers=PEERS, problem=problem(), horizon=seconds)[0]


def all_models(left: Trial, version: int) -> Reference:
    return np.stack([models(left, f"w{rank + 1}")[version] for rank in range(PEERS)]).astype(np.float64)


@cache
def rest(rate: float, step_first: bool) -> Reference:
    """The models x for which x = W (x - e A (x - b)), or x = W x - e A (x - b): five equations for each number."""
    one, found = np.eye(PEERS), problem()
    models = np.empty((PEERS, found.dimension))
    for number in range(found.dimension):
        step = rate * np.diag(found.curvature[:, number])
        step = RING @ step if step_first else step
        models[:, number] = np.linalg.solve(one - RING + step, step @ found.optimum[:, number])
    return models


def optimum() -> Reference:
    """Where the mean gradient is zero, for all."""
    found = problem()
    best = (found.curvature * found.optimum).sum(axis=0) / found.curvature.sum(axis=0)
    return np.tile(best, (PEERS, 1))


@pytest.mark.parametrize(
    ("hyper", "expected"),
    [
        (Hyper(), rest(RATE, step_first=False)),
        (Hyper("heavy-ball", BETA, shared=0.0), rest(RATE, step_first=False)),
        (Hyper("heavy-ball", BETA, shared=0.5), rest(RATE, step_first=False)),
        (Hyper("local", 0.0), rest(RATE, step_first=True)),
        (Hyper("quasi-global", BETA), rest(RATE, step_first=True)),
        (Hyper("decentlam", BETA), rest(RATE, step_first=True)),
        (Hyper("local", BETA), rest(RATE / (1 - BETA), step_first=True)),
        (Hyper("local", BETA, nesterov=1.0), rest(RATE / (1 - BETA), step_first=True)),
        (Hyper("tracking", BETA), optimum()),
    ],
    ids=lambda value: f"{value.momentum} {value.beta} {value.nesterov} {value.shared}" if type(value) is Hyper else "",
)
def test_it_rests_where_algebra_says(hyper: Hyper, expected: Reference) -> None:
    left = run(hyper)
    np.testing.assert_allclose(all_models(left, max(models(left, "w1")) - 1), expected, rtol=0, atol=2e-4)


def test_a_momentum_of_ones_own_rests_further_from_the_optimum() -> None:
    """Of the places that the test above finds."""
    near, far = (np.mean((rest(rate, True) - optimum()) ** 2) for rate in (RATE, RATE / (1 - BETA)))
    assert 0 < near < far


@pytest.mark.parametrize("momentum", ["heavy-ball", "tracking"])
def test_the_mean_has_the_momentum_of_one_process(momentum: str) -> None:
    """x = x - e m with m = b m + the mean gradient: averaging with neighbours adds nothing."""
    left, found = run(Hyper(momentum, BETA), 1.0), problem()  # type: ignore[arg-type]
    at = np.tile(found.initial.astype(np.float64), (PEERS, 1))
    mean, momentum_of_all = at.mean(axis=0), np.zeros(found.dimension)
    for version in range(1, 11):
        gradients = [found.slope(at[rank], rank) for rank in range(PEERS)]
        momentum_of_all = BETA * momentum_of_all + np.mean(gradients, axis=0)
        mean = mean - RATE * momentum_of_all
        at = all_models(left, version)
        np.testing.assert_allclose(at.mean(axis=0), mean, rtol=0, atol=1e-5)


@pytest.mark.parametrize("nesterov", [0.0, 0.5, 1.0])
def test_a_momentum_of_ones_own_is_the_unified_one(nesterov: float) -> None:
    """y = x - e g;  z = x - s e g;  x = y + b (z - z one step before): heavy ball for s = 0, Nesterov's for s = 1."""
    left, found = solve(DPSGD, Hyper("local", BETA, nesterov=nesterov), workers=1, horizon=1.0)
    model = found.initial.astype(np.float64)
    ahead = model
    for version in range(1, 20):
        step = WORKLOAD.lr * found.slope(model, 0)
        before, ahead = ahead, model - nesterov * step
        model = model - step + BETA * (ahead - before)
        np.testing.assert_allclose(models(left, "w1")[version], model, rtol=0, atol=1e-5)


def test_local_steps_on_a_complete_graph_are_rounds_of_federated_averaging() -> None:
    left, found = run(Hyper("local", 0.0, graph="complete", local_steps=3), 1.0), problem()
    model = found.initial.astype(np.float64)
    for version in (3, 6, 9):
        model = np.mean([found.after(model, rank, 3) for rank in range(PEERS)], axis=0)
        np.testing.assert_allclose(all_models(left, version), np.tile(model, (PEERS, 1)), rtol=0, atol=1e-5)
    assert {row["version"] for row in left.messages} >= {3, 6, 9} and not any(
        row["version"] % 3 for row in left.messages
    )


def test_settings_of_another_momentum_are_refused() -> None:
    with pytest.raises(ValueError, match="need momentum: local"):
        Hyper("tracking", local_steps=5)
