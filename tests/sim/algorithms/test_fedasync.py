"""Tests for FedAsync."""

import dataclasses
import itertools

import numpy as np
import pytest

from algorithms.fedasync import FedAsync
from algorithms.fedasync import Hyper as FedAsyncHyper
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve

SLOWDOWNS = (1.0, 1.3, 1.7, 4.1)


def test_creates_one_version_per_update() -> None:
    speeds = (1.0, 2**0.5, 3**0.5, 17**0.5)  # simultaneous updates would share one snapshot
    result, _ = solve(FedAsync, FedAsyncHyper(local_steps=3), speeds=speeds, horizon=20.0)
    trained = [row for row in result.messages if row["tag"] == "trained"]
    assert sorted(get_models(result, "server")) == list(range(len(trained) + 1))
    assert len(get_notes(result, "staleness")) == len(trained) and min(get_notes(result, "staleness")) >= 0


def test_proximal_steps_use_workload_momentum() -> None:
    problem = Quadratic(1, dataclasses.replace(WORKLOAD, momentum=0.5))
    result, _ = solve(FedAsync, FedAsyncHyper(local_steps=2, alpha=1.0, proximal=0.3), workers=1, problem=problem)
    start = problem.initial.astype(np.float64)
    velocity = problem.exact_grad(start, 0)
    first = start - 0.1 * velocity
    velocity = 0.5 * velocity + problem.exact_grad(first, 0) + 0.3 * (first - start)
    np.testing.assert_allclose(get_models(result, "server")[1], first - 0.1 * velocity, rtol=0, atol=1e-6)


@pytest.mark.parametrize(
    ("staleness", "expected"),
    [
        ("constant", [1, 1, 1, 1]),
        ("polynomial", [1, 2**-0.5, 3**-0.5, 9**-0.5]),
        ("hinge", [1, 1, 1, 1 / (10 * 4 + 1)]),
    ],
)
def test_staleness_functions(staleness: str, expected: list[float]) -> None:
    algorithm = FedAsync(FedAsyncHyper(staleness=staleness))  # type: ignore[arg-type]
    assert [algorithm.sigma(stale) for stale in (0, 1, 2, 8)] == pytest.approx(expected)


@pytest.mark.parametrize("staleness", ["constant", "polynomial", "hinge"])
def test_weights_are_monotonic(staleness: str) -> None:
    algorithm = FedAsync(FedAsyncHyper(staleness=staleness))  # type: ignore[arg-type]
    weights = [algorithm.sigma(stale) for stale in range(50)]
    assert weights[0] == 1 and all(a >= b > 0 for a, b in itertools.pairwise(weights))


def test_mixing_matches_reference() -> None:
    hyper = FedAsyncHyper(local_steps=2, alpha=0.6, staleness="polynomial", power=0.5, proximal=0.3)
    result, problem = solve(FedAsync, hyper, workers=2, speeds=(1.0, 2.5), step=0.2)
    start = problem.initial.astype(np.float64)

    def train(initial: np.ndarray, rank: int) -> np.ndarray:
        model = initial
        for _ in range(2):
            model = model - 0.1 * (problem.exact_grad(model, rank) + 0.3 * (model - initial))
        return model

    history = get_models(result, "server")
    expected = start + 0.6 * (train(start, 0) - start)
    np.testing.assert_allclose(history[1], expected, rtol=0, atol=1e-6)
    second = expected + 0.6 * (train(expected, 0) - expected)
    np.testing.assert_allclose(history[2], second, rtol=0, atol=1e-6)
    third = second + 0.6 * 3**-0.5 * (train(start, 1) - second)  # staleness 2
    np.testing.assert_allclose(history[3], third, rtol=0, atol=1e-6)
    assert get_notes(result, "staleness")[:3] == [0, 0, 2]


def test_model_stays_in_bounding_box() -> None:
    result, problem = solve(FedAsync, FedAsyncHyper(local_steps=3), speeds=SLOWDOWNS, horizon=20.0)
    low = np.minimum(problem.initial, problem.optimum.min(axis=0)) - 1e-4
    high = np.maximum(problem.initial, problem.optimum.max(axis=0)) + 1e-4
    for snapshot in get_models(result, "server").values():  # lr h < 1: local steps never leave the box
        assert (low <= snapshot).all() and (snapshot <= high).all()
