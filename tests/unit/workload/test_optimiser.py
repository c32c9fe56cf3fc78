"""Tests for the optimisers, gradient clipping and learning rate schedules."""

from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from testbed.workload.schedule import Position, compute_lr

CASES: list[tuple[dict[str, Any], Callable[[Any], torch.optim.Optimizer]]] = [
    ({}, lambda w: torch.optim.SGD(w, lr=0.1)),
    ({"momentum": 0.9}, lambda w: torch.optim.SGD(w, lr=0.1, momentum=0.9)),
    ({"momentum": 0.9, "optimiser": "nesterov"}, lambda w: torch.optim.SGD(w, lr=0.1, momentum=0.9, nesterov=True)),
    ({"optimiser": "adam"}, lambda w: torch.optim.Adam(w, lr=0.1)),
    ({"optimiser": "adam", "betas": (0.5, 0.9)}, lambda w: torch.optim.Adam(w, lr=0.1, betas=(0.5, 0.9))),
    ({"optimiser": "adamw", "weight_decay": 0.1}, lambda w: torch.optim.AdamW(w, lr=0.1, weight_decay=0.1)),
]


@pytest.mark.parametrize(("settings", "reference"), CASES)
def test_matches_torch(settings: dict[str, Any], reference: Callable[[Any], torch.optim.Optimizer]) -> None:
    rng = np.random.default_rng(1)
    start, centre = rng.normal(size=(2, 30)).astype(np.float32)
    expected = torch.tensor(start, requires_grad=True)
    actual, optimiser = start.copy(), Optimiser(Workload("digits", "softmax", 1, 0.1, **settings))
    torch_optimiser = reference([expected])
    for _ in range(20):
        gradient = actual - centre
        optimiser.step(actual, gradient, 0.1)
        expected.grad = expected.detach() - torch.tensor(centre)
        torch_optimiser.step()
    np.testing.assert_allclose(actual, expected.detach().numpy(), rtol=0, atol=2e-5)
    assert np.abs(actual - start).max() > 0.5


def test_resumes_from_saved_state() -> None:
    """Consecutive jobs of a worker may run in different processes."""
    workload, gradient = Workload("digits", "softmax", 1, 0.1, optimiser="adam"), np.array([1.0, -2.0], np.float32)
    expected, resumed, moments = np.zeros(2, np.float32), np.zeros(2, np.float32), np.zeros(4, np.float32)
    optimiser = Optimiser(workload)
    for step in range(6):
        optimiser.step(expected, gradient * (step + 1), 0.1)
        Optimiser(workload, moments, step).step(resumed, gradient * (step + 1), 0.1)
    np.testing.assert_array_equal(expected, resumed)


@pytest.mark.parametrize("settings", [{}, {"momentum": 0.9}, {"optimiser": "adam"}])
def test_copy_is_independent(settings: dict[str, Any]) -> None:
    gradient = np.array([1.0, -2.0], np.float32)
    optimiser = Optimiser(Workload("digits", "softmax", 1, 0.1, **settings))
    reference = optimiser.copy()
    models = np.zeros((2, 2), np.float32)
    for step in range(3):
        clone, expected = optimiser.copy(), models[0].copy()
        clone.step(expected, gradient * step, 0.1)
        clone.step(np.ones(2, np.float32), 100 * gradient, 0.1)
        optimiser.step(models[0], gradient * step, 0.1)
        reference.step(models[1], gradient * step, 0.1)  # reference, not copied during the loop
        np.testing.assert_array_equal(models[0], expected)
    np.testing.assert_array_equal(*models)


def test_gradient_clipping() -> None:
    plain = Objective(Workload("digits", "softmax", 16, 0.1), 1, seed=1)
    gradient = plain.gradient(plain.initial, 0, 0)[0].copy()
    norm = float(np.linalg.norm(gradient))
    for limit, factor in ((norm / 4, 0.25), (norm * 2, 1.0)):
        clipped = Objective(Workload("digits", "softmax", 16, 0.1, clip=limit), 1, seed=1)
        np.testing.assert_allclose(clipped.gradient(plain.initial, 0, 0)[0], factor * gradient, rtol=0, atol=1e-6)


def test_warmup_and_cosine_schedule() -> None:
    warmup = Workload("digits", "softmax", 16, 0.2, lr_warm_up=1000)
    assert [compute_lr(warmup, Position(samples)) for samples in (0, 500, 1000, 5000)] == pytest.approx(
        [0.02, 0.11, 0.2, 0.2]
    )
    cosine = Workload("digits", "softmax", 16, 0.2, lr_cosine=1000, lr_drops=((500, 0.5),))
    # factor = 0.01 + 0.99 * (1 + cos) / 2, with cos(pi/4) = 0.7071 and cos(pi/2) = 0
    expected = [0.2, 0.2 * (0.01 + 0.99 * 0.8535534), 0.1 * 0.505, 0.1 * 0.01, 0.1 * 0.01]
    assert [compute_lr(cosine, Position(samples)) for samples in (0, 250, 500, 1000, 9000)] == pytest.approx(
        expected, rel=1e-6
    )


def descend(curvature: Any, steps: int, **settings: Any) -> list[Any]:
    """Return the iterates on a diagonal quadratic, from a vector of ones with a learning rate of 1."""
    model, optimiser = np.ones(len(curvature)), Optimiser(Workload("digits", "softmax", 1, 1.0, **settings))
    iterates = []
    for _ in range(steps):
        optimiser.step(model, curvature * model, 1.0)
        iterates.append(model.copy())
    return iterates


def test_adaptive_momentum_is_polyaks_for_a_single_curvature() -> None:
    """For lr * curvature = 0.04, the optimal momentum is (1 - 0.2)^2."""
    adaptive = descend(np.array([0.04]), 20, optimiser="adaptive_momentum")
    np.testing.assert_allclose(adaptive, descend(np.array([0.04]), 20, momentum=0.64), rtol=1e-5)


def test_adaptive_momentum_accelerates_an_ill_conditioned_problem() -> None:
    curvature = np.geomspace(0.01, 1, 20)
    assert descend(curvature, 200)[-1].max() == pytest.approx(0.99**200)  # 0.13
    assert np.abs(descend(curvature, 200, optimiser="adaptive_momentum")[-1]).max() < 1e-4
