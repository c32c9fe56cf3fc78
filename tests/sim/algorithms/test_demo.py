"""Tests for DeMo against a reference with an explicit DCT matrix."""

import numpy as np
import pytest

from algorithms.demo import DeMo, Hyper
from tests.support.quadratic import Reference, get_models, solve

pytestmark = pytest.mark.exhaustive


def build_dct_matrix(size: int) -> Reference:
    """Build the orthonormal DCT matrix, with one row per frequency."""
    frequency, index = np.mgrid[:size, :size]
    rows = np.cos(np.pi * (2 * index + 1) * frequency / (2 * size)) * np.sqrt(2 / size)
    rows[0] /= np.sqrt(2)
    return rows


def sparsify(coefficients: Reference, k: int) -> Reference:
    """Zero all but the k coefficients of largest magnitude."""
    threshold = np.sort(np.abs(coefficients), axis=None)[-min(k, coefficients.size)]
    return np.where(np.abs(coefficients) >= threshold, coefficients, 0)


@pytest.mark.parametrize("k", [4, 32])
def test_matches_reference(k: int) -> None:
    result, problem = solve(DeMo, Hyper(coefficients=k, decay=0.9))
    history, model = get_models(result, "w1"), problem.initial.astype(np.float64)
    row_dct, col_dct, bias_dct = build_dct_matrix(10), build_dct_matrix(64), build_dct_matrix(10)
    momenta = np.zeros((4, 650))
    for version in range(1, 6):
        sent = []
        for rank in range(4):
            momenta[rank] = 0.9 * momenta[rank] + 0.1 * problem.exact_grad(model, rank)
            weights, biases = momenta[rank, :640].reshape(10, 64), momenta[rank, 640:]
            selected = sparsify(row_dct @ weights @ col_dct.T, k), sparsify(bias_dct @ biases, k)
            momenta[rank] -= np.concatenate([(row_dct.T @ selected[0] @ col_dct).ravel(), bias_dct.T @ selected[1]])
            sent.append(np.concatenate([selected[0].ravel(), selected[1]]))
        mean = np.sum(sent, axis=0) / np.maximum(np.count_nonzero(sent, axis=0), 1)
        step = np.concatenate([(row_dct.T @ mean[:640].reshape(10, 64) @ col_dct).ravel(), bias_dct.T @ mean[640:]])
        model = model - 0.1 * np.sign(step)
        np.testing.assert_allclose(history[version], model, atol=1e-5)


def test_reduces_to_sign_sgd_without_compression_or_momentum() -> None:
    result, problem = solve(DeMo, Hyper(coefficients=4096, decay=0.0, side=8))
    history, model = get_models(result, "w1"), problem.initial.astype(np.float64)
    for version in range(1, 4):
        model = model - 0.1 * np.sign(problem.mean_grad(model))
        np.testing.assert_allclose(history[version], model, atol=1e-5)
