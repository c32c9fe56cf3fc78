"""Tests for the objective against closed forms and finite differences."""

import dataclasses
from pathlib import Path

import numpy as np
import pytest
from sklearn.datasets import load_digits

from testbed.spec.run import Workload
from testbed.workload.datasets.registry import load_dataset
from testbed.workload.layout import count_parameters
from testbed.workload.objective import Objective
from testbed.workload.training import NonFiniteError

WORKLOAD = Workload("digits", "softmax", batch_size=16, lr=0.05)


def test_digits_split_sizes() -> None:
    data = load_dataset("digits")
    assert data.train_inputs.shape == (1438, 8, 8)
    assert data.test_inputs.shape == (359, 8, 8)
    assert data.train_inputs.max() == 16
    assert len(np.bincount(data.test_labels)) == 10


def test_digits_splits_are_disjoint() -> None:
    """Each of the 1,797 images is in exactly one split."""
    data, images = load_dataset("digits"), load_digits().images.reshape(1797, 64)
    combined = np.concatenate([data.train_inputs, data.test_inputs]).reshape(1797, 64)
    np.testing.assert_array_equal(np.sort(combined, axis=0), np.sort(images, axis=0))
    assert len({image.tobytes() for image in data.test_inputs} & {image.tobytes() for image in data.train_inputs}) == 0


@pytest.mark.parametrize(
    ("model", "data", "size"),
    [
        ("softmax", "fashion-mnist", 785 * 10),
        ("mlp", "fashion-mnist", 785 * 64 + 65 * 10),
        # 6 and 16 filters of 5 x 5, then 400-120-84-10: the classic LeNet-5 with full connections.
        ("lenet", "fashion-mnist", 156 + 2416 + 48120 + 10164 + 850),
        ("softmax", "digits", 65 * 10),
        ("mlp", "digits", 65 * 64 + 65 * 10),
        ("lenet", "digits", 156 + 2416 + 65 * 120 + 10164 + 850),
    ],
)
def test_parameter_count(model: str, data: str, size: int) -> None:
    assert count_parameters(model, data) == size


@pytest.mark.parametrize("model", ["softmax", "mlp", "lenet"])
def test_initial_model_matches_layout(model: str) -> None:
    objective = Objective(dataclasses.replace(WORKLOAD, model=model), workers=2, seed=1)
    assert len(objective.initial) == count_parameters(model, "digits")


def test_softmax_gradient_matches_closed_form() -> None:
    objective = Objective(WORKLOAD, workers=1, seed=1)
    indices = np.arange(40)
    x = (
        objective.data.train_inputs[indices].reshape(40, 64) / objective.data.scale - objective.data.mean
    ) / objective.data.std
    y = np.eye(10)[objective.data.train_labels[indices]]
    weights, bias = objective.initial[:640].reshape(10, 64).astype(float), objective.initial[640:].astype(float)
    outputs = x @ weights.T + bias
    p = np.exp(outputs) / np.exp(outputs).sum(1, keepdims=True)
    expected = np.concatenate([((p - y).T @ x / 40).ravel(), (p - y).mean(0)])
    gradient, loss = objective.compute_gradient(objective.initial, indices)
    np.testing.assert_allclose(gradient, expected, rtol=0, atol=1e-6)
    assert loss == pytest.approx(-np.log((p * y).sum(1)).mean(), abs=1e-5)


@pytest.mark.parametrize("model", ["mlp", "lenet"])
def test_gradients_match_finite_differences(model: str) -> None:
    objective = Objective(dataclasses.replace(WORKLOAD, model=model), workers=1, seed=2)
    indices = np.arange(64)
    gradient = objective.compute_gradient(objective.initial, indices)[0].astype(float)
    direction = np.random.default_rng(0).standard_normal(objective.dimension)
    direction /= np.linalg.norm(direction)
    step = 1e-2
    loss_plus = objective.compute_gradient((objective.initial + step * direction).astype(np.float32), indices)[1]
    loss_minus = objective.compute_gradient((objective.initial - step * direction).astype(np.float32), indices)[1]
    assert (loss_plus - loss_minus) / (2 * step) == pytest.approx(gradient @ direction, rel=0.02, abs=2e-4)


def test_weight_decay_adds_l2_gradient() -> None:
    plain = Objective(WORKLOAD, workers=1, seed=1)
    decayed = Objective(dataclasses.replace(WORKLOAD, weight_decay=0.5), workers=1, seed=1)
    g, d = plain.gradient(plain.initial, 0, 0)[0].copy(), decayed.gradient(plain.initial, 0, 0)[0]
    np.testing.assert_allclose(d - g, 0.5 * plain.initial, rtol=0, atol=1e-6)


def test_local_steps_with_momentum() -> None:
    objective = Objective(dataclasses.replace(WORKLOAD, momentum=0.9), workers=2, seed=1)
    model, velocity = objective.initial.astype(float), np.zeros(objective.dimension)
    for step in range(3, 8):
        velocity = (
            0.9 * velocity + objective.gradient(model.astype(np.float32), 1, step * objective.workload.batch_size)[0]
        )
        model = model - 0.05 * velocity
    trained, _ = objective.train(objective.initial, 1, 3 * objective.workload.batch_size, 5)
    np.testing.assert_allclose(trained, model, rtol=0, atol=1e-5)


def test_chunked_evaluation_matches_full() -> None:
    objective = Objective(WORKLOAD, workers=1, seed=1)
    total = objective.evaluate(objective.initial, 0, 359)
    parts = [objective.evaluate(objective.initial, start, stop) for start, stop in ((0, 100), (100, 359))]
    np.testing.assert_array_equal(total.correct, (parts[0] + parts[1]).correct)
    np.testing.assert_allclose(total.losses, (parts[0] + parts[1]).losses, rtol=1e-5)


def test_non_finite_loss_suggests_lower_lr() -> None:
    objective = Objective(WORKLOAD, workers=1, seed=1)
    with pytest.raises(NonFiniteError, match=r"a smaller lr than 0\.05"):
        objective.gradient(np.full(objective.dimension, np.inf, np.float32), 0, 0)


def test_batch_norm_uses_recalibrated_statistics(tmp_path: Path) -> None:
    """The statistics are the means of those of the worker's first 62 batches."""
    (tmp_path / "norm.py").write_text(
        "from torch import nn\n"
        "def net(data):\n"
        "    return nn.Sequential(nn.BatchNorm1d(20, affine=False), nn.Linear(20, 1, bias=False))\n"
    )
    objective = Objective(Workload("linear", f"{tmp_path}/norm.py:net", batch_size=16, lr=0.1), workers=1, seed=1)
    model = np.ones(20, np.float32)
    objective.gradient(model, 0, 0)  # must not affect the statistics
    mean, variance = (values.numpy() for values in objective.recalibrate(model))
    batches = objective.data.train_inputs[objective._batches[0].take(0, 992).reshape(62, 16)].astype(float)
    np.testing.assert_allclose(mean, batches.mean(axis=(0, 1)), atol=1e-6)
    np.testing.assert_allclose(variance, batches.var(axis=1, ddof=1).mean(axis=0), rtol=1e-5)
    inputs, labels = objective.data.test_inputs[:50].astype(float), objective.data.test_labels[:50]
    outputs = ((inputs - mean) / np.sqrt(variance + 1e-5)).sum(axis=1)
    result = objective.evaluate(model, 0, 50, objective.recalibrate(model))
    assert result.losses.sum() == pytest.approx(((outputs - labels) ** 2).sum() / 2, rel=1e-4)
