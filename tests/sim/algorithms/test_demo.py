"""DeMo against its equations, with the cosine transform written out."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.demo import DeMo, Hyper
from tests.support.quadratic import Reference, models, solve


def cosines(size: int) -> Reference:
    """The orthonormal cosine transform: rows are frequencies."""
    frequency, place = np.mgrid[:size, :size]
    rows = np.cos(np.pi * (2 * place + 1) * frequency / (2 * size)) * np.sqrt(2 / size)
    rows[0] /= np.sqrt(2)
    return rows


def strongest(coefficients: Reference, number: int) -> Reference:
    """The coefficients but for those of less than the largest magnitudes, which are 0."""
    least = np.sort(np.abs(coefficients), axis=None)[-min(number, coefficients.size)]
    return np.where(np.abs(coefficients) >= least, coefficients, 0)


@pytest.mark.parametrize("number", [4, 32])
def test_a_step_follows_the_signs_of_what_was_sent(number: int) -> None:
    left, problem = solve(DeMo, Hyper(coefficients=number, decay=0.9))
    shown, model = models(left, "w1"), problem.initial.astype(np.float64)
    down, across, ten = cosines(10), cosines(64), cosines(10)
    momenta = np.zeros((4, 650))
    for version in range(1, 6):
        sent = []
        for rank in range(4):
            momenta[rank] = 0.9 * momenta[rank] + 0.1 * problem.slope(model, rank)
            weights, biases = momenta[rank, :640].reshape(10, 64), momenta[rank, 640:]
            chosen = strongest(down @ weights @ across.T, number), strongest(ten @ biases, number)
            momenta[rank] -= np.concatenate([(down.T @ chosen[0] @ across).ravel(), ten.T @ chosen[1]])
            sent.append(np.concatenate([chosen[0].ravel(), chosen[1]]))
        mean = np.sum(sent, axis=0) / np.maximum(np.count_nonzero(sent, axis=0), 1)
        step = np.concatenate([(down.T @ mean[:640].reshape(10, 64) @ across).ravel(), ten.T @ mean[640:]])
        model = model - 0.1 * np.sign(step)
        np.testing.assert_allclose(shown[version], model, atol=1e-5)


def test_with_all_coefficients_and_no_momentum_it_follows_the_signs_of_the_mean_gradient() -> None:
    left, problem = solve(DeMo, Hyper(coefficients=4096, decay=0.0, side=8))
    shown, model = models(left, "w1"), problem.initial.astype(np.float64)
    for version in range(1, 4):
        model = model - 0.1 * np.sign(problem.mean_slope(model))
        np.testing.assert_allclose(shown[version], model, atol=1e-5)
