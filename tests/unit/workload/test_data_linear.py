"""The least-squares problem against numpy's own solver and the closed form of its loss."""

from __future__ import annotations

import numpy as np
import pytest

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.registry import DATASETS, load

DATA = load("linear")


def solved(inputs: Array, labels: Array) -> np.ndarray:
    """The weights of least squares, and the bias at the end."""
    with_bias = np.column_stack([inputs, np.ones(len(inputs))]).astype(float)
    return np.linalg.lstsq(with_bias, labels.astype(float), rcond=None)[0]


def test_least_squares_finds_ones_and_no_bias() -> None:
    np.testing.assert_allclose(solved(DATA.train_inputs, DATA.train_labels), [1.0] * 20 + [0.0], atol=1e-6)


def test_the_condition_number_is_100() -> None:
    inputs = DATA.train_inputs.astype(float)
    curvatures = np.linalg.eigvalsh(inputs.T @ inputs / len(inputs))
    assert curvatures[-1] == pytest.approx(1, rel=1e-5)
    assert curvatures[-1] / curvatures[0] == pytest.approx(100, rel=1e-5)


def test_groups_disagree_and_agree_on_average() -> None:
    assert DATA.train_groups is not None
    groups = [DATA.train_groups == group for group in range(DATASETS["linear"].groups)]
    own = np.array([solved(DATA.train_inputs[chosen], DATA.train_labels[chosen]) for chosen in groups])
    np.testing.assert_allclose(own.mean(axis=0), [1.0] * 20 + [0.0], atol=1e-6)
    assert own[:, :20].std() == pytest.approx(0.5, rel=0.15)  # 400 draws: 3.5 % is one sigma


def test_the_test_loss_is_what_training_has_lost() -> None:
    weights, bias = np.random.default_rng(5).standard_normal(20), 0.3

    def loss(inputs: Array, labels: Array, weights: np.ndarray, bias: float) -> float:
        return float(np.mean((inputs.astype(float) @ weights + bias - labels) ** 2) / 2)

    best = loss(DATA.train_inputs, DATA.train_labels, np.ones(20), 0)
    lost = loss(DATA.train_inputs, DATA.train_labels, weights, bias) - best
    assert loss(DATA.test_inputs, DATA.test_labels, weights, bias) == pytest.approx(lost, rel=1e-5)
    assert loss(DATA.test_inputs, DATA.test_labels, np.ones(20), 0) < 1e-12
    apart = weights - 1
    curvatures = np.geomspace(1, 0.01, 20)
    assert lost == pytest.approx(((curvatures * apart**2).sum() + bias**2) / 2, rel=1e-5)
