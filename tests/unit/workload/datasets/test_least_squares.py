"""Tests for the least-squares dataset against NumPy's solver and the closed-form loss."""

import numpy as np
import pytest

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.registry import DATASETS, load_dataset

DATA = load_dataset("linear")


def solve(inputs: Array, labels: Array) -> np.ndarray:
    """Return the least-squares weights, followed by the bias."""
    with_bias = np.column_stack([inputs, np.ones(len(inputs))]).astype(float)
    return np.linalg.lstsq(with_bias, labels.astype(float), rcond=None)[0]


def test_optimum() -> None:
    np.testing.assert_allclose(solve(DATA.train_inputs, DATA.train_labels), [1.0] * 20 + [0.0], atol=1e-6)


def test_condition_number() -> None:
    inputs = DATA.train_inputs.astype(float)
    eigenvalues = np.linalg.eigvalsh(inputs.T @ inputs / len(inputs))
    assert eigenvalues[-1] == pytest.approx(1, rel=1e-5)
    assert eigenvalues[-1] / eigenvalues[0] == pytest.approx(100, rel=1e-5)


def test_local_optima_average_to_global_optimum() -> None:
    assert DATA.train_groups is not None
    groups = [DATA.train_groups == group for group in range(DATASETS["linear"].num_groups)]
    optima = np.array([solve(DATA.train_inputs[mask], DATA.train_labels[mask]) for mask in groups])
    np.testing.assert_allclose(optima.mean(axis=0), [1.0] * 20 + [0.0], atol=1e-6)
    assert optima[:, :20].std() == pytest.approx(0.5, rel=0.15)  # the standard error for 400 draws is 3.5%


def test_evaluation_loss_equals_suboptimality() -> None:
    weights, bias = np.random.default_rng(5).standard_normal(20), 0.3

    def compute_loss(inputs: Array, labels: Array, weights: np.ndarray, bias: float) -> float:
        return float(np.mean((inputs.astype(float) @ weights + bias - labels) ** 2) / 2)

    min_loss = compute_loss(DATA.train_inputs, DATA.train_labels, np.ones(20), 0)
    excess = compute_loss(DATA.train_inputs, DATA.train_labels, weights, bias) - min_loss
    assert compute_loss(DATA.test_inputs, DATA.test_labels, weights, bias) == pytest.approx(excess, rel=1e-5)
    assert compute_loss(DATA.test_inputs, DATA.test_labels, np.ones(20), 0) < 1e-12
    delta = weights - 1
    eigenvalues = np.geomspace(1, 0.01, 20)
    assert excess == pytest.approx(((eigenvalues * delta**2).sum() + bias**2) / 2, rel=1e-5)
