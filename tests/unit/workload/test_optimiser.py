"""The optimisers against torch's own, and clipping and schedules against their definitions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser

KINDS: list[tuple[dict[str, Any], Callable[[Any], torch.optim.Optimizer]]] = [
    ({}, lambda w: torch.optim.SGD(w, lr=0.1)),
    ({"momentum": 0.9}, lambda w: torch.optim.SGD(w, lr=0.1, momentum=0.9)),
    ({"momentum": 0.9, "optimiser": "nesterov"}, lambda w: torch.optim.SGD(w, lr=0.1, momentum=0.9, nesterov=True)),
    ({"optimiser": "adam"}, lambda w: torch.optim.Adam(w, lr=0.1)),
    ({"optimiser": "adam", "betas": (0.5, 0.9)}, lambda w: torch.optim.Adam(w, lr=0.1, betas=(0.5, 0.9))),
    ({"optimiser": "adamw", "weight_decay": 0.1}, lambda w: torch.optim.AdamW(w, lr=0.1, weight_decay=0.1)),
]


@pytest.mark.parametrize(("settings", "reference"), KINDS)
def test_twenty_steps_end_where_torch_ends(
    settings: dict[str, Any], reference: Callable[[Any], torch.optim.Optimizer]
) -> None:
    rng = np.random.default_rng(1)
    start, centre = rng.normal(size=(2, 30)).astype(np.float32)
    theirs = torch.tensor(start, requires_grad=True)
    ours, optimiser = start.copy(), Optimiser(Workload("digits", "softmax", 1, 0.1, **settings))
    torchs = reference([theirs])
    for _ in range(20):
        gradient = ours - centre
        optimiser.step(ours, gradient, 0.1)
        theirs.grad = theirs.detach() - torch.tensor(centre)
        torchs.step()
    np.testing.assert_allclose(ours, theirs.detach().numpy(), rtol=0, atol=2e-5)
    assert np.abs(ours - start).max() > 0.5


def test_a_state_that_is_handed_on_goes_on() -> None:
    """As between two jobs of one worker, which different processes may take."""
    load, gradient = Workload("digits", "softmax", 1, 0.1, optimiser="adam"), np.array([1.0, -2.0], np.float32)
    whole, broken, moments = np.zeros(2, np.float32), np.zeros(2, np.float32), np.zeros(4, np.float32)
    one = Optimiser(load)
    for step in range(6):
        one.step(whole, gradient * (step + 1), 0.1)
        Optimiser(load, moments, step).step(broken, gradient * (step + 1), 0.1)
    np.testing.assert_array_equal(whole, broken)


@pytest.mark.parametrize("settings", [{}, {"momentum": 0.9}, {"optimiser": "adam"}])
def test_a_trial_step_of_a_copy_can_be_taken_back(settings: dict[str, Any]) -> None:
    gradient = np.array([1.0, -2.0], np.float32)
    one = Optimiser(Workload("digits", "softmax", 1, 0.1, **settings))
    other = one.copy()
    models = np.zeros((2, 2), np.float32)
    for step in range(3):
        trial, expected = one.copy(), models[0].copy()
        trial.step(expected, gradient * step, 0.1)
        trial.step(np.ones(2, np.float32), 100 * gradient, 0.1)
        one.step(models[0], gradient * step, 0.1)
        other.step(models[1], gradient * step, 0.1)  # which has never been copied
        np.testing.assert_array_equal(models[0], expected)
    np.testing.assert_array_equal(*models)


def test_a_long_gradient_is_shortened_to_the_limit_and_a_short_one_left_alone() -> None:
    plain = Objective(Workload("digits", "softmax", 16, 0.1), 1, seed=1)
    gradient = plain.gradient(plain.initial, 0, 0)[0].copy()
    norm = float(np.linalg.norm(gradient))
    for limit, factor in ((norm / 4, 0.25), (norm * 2, 1.0)):
        clipped = Objective(Workload("digits", "softmax", 16, 0.1, clip=limit), 1, seed=1)
        np.testing.assert_allclose(clipped.gradient(plain.initial, 0, 0)[0], factor * gradient, rtol=0, atol=1e-6)


def test_the_learning_rate_warms_up_and_follows_a_cosine() -> None:
    warm = Workload("digits", "softmax", 16, 0.2, lr_warm_up=1000)
    assert [warm.lr_at(samples) for samples in (0, 500, 1000, 5000)] == pytest.approx([0.02, 0.11, 0.2, 0.2])
    cosine = Workload("digits", "softmax", 16, 0.2, lr_cosine=1000, lr_drops=((500, 0.5),))
    # cos(pi/4) = 0.7071, cos(pi/2) = 0: (1 + cos) / 2 of 99 hundredths, and one hundredth that stays
    expected = [0.2, 0.2 * (0.01 + 0.99 * 0.8535534), 0.1 * 0.505, 0.1 * 0.01, 0.1 * 0.01]
    assert [cosine.lr_at(samples) for samples in (0, 250, 500, 1000, 9000)] == pytest.approx(expected, rel=1e-6)
