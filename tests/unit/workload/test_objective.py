"""The objective against numpy and against finite differences, and the models' sizes by hand."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import numpy as np
import pytest
from sklearn.datasets import load_digits

from testbed.spec.run import Workload
from testbed.workload.datasets.registry import load
from testbed.workload.layout import dimension
from testbed.workload.objective import NotFinite, Objective

WORKLOAD = Workload("digits", "softmax", batch=16, lr=0.05)


def test_digits_hold_1797_samples_a_fifth_of_them_for_testing() -> None:
    data = load("digits")
    assert data.train_inputs.shape == (1438, 8, 8)
    assert data.test_inputs.shape == (359, 8, 8)
    assert data.train_inputs.max() == 16
    assert len(np.bincount(data.test_labels)) == 10


def test_what_is_tested_was_never_trained_on() -> None:
    """Each of the 1,797 digits is on one side."""
    data, images = load("digits"), load_digits().images.reshape(1797, 64)
    both = np.concatenate([data.train_inputs, data.test_inputs]).reshape(1797, 64)
    np.testing.assert_array_equal(np.sort(both, axis=0), np.sort(images, axis=0))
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
def test_parameters(model: str, data: str, size: int) -> None:
    assert dimension(model, data) == size


@pytest.mark.parametrize("model", ["softmax", "mlp", "lenet"])
def test_torch_builds_what_was_promised(model: str) -> None:
    one = Objective(dataclasses.replace(WORKLOAD, model=model), workers=2, seed=1)
    assert len(one.initial) == dimension(model, "digits")


def test_softmax_gradient_equals_its_closed_form() -> None:
    one = Objective(WORKLOAD, workers=1, seed=1)
    chosen = np.arange(40)
    x = (one.data.train_inputs[chosen].reshape(40, 64) / one.data.scale - one.data.mean) / one.data.deviation
    y = np.eye(10)[one.data.train_labels[chosen]]
    weights, bias = one.initial[:640].reshape(10, 64).astype(float), one.initial[640:].astype(float)
    scores = x @ weights.T + bias
    p = np.exp(scores) / np.exp(scores).sum(1, keepdims=True)
    expected = np.concatenate([((p - y).T @ x / 40).ravel(), (p - y).mean(0)])
    gradient, loss = one.gradient_of(one.initial, chosen)
    np.testing.assert_allclose(gradient, expected, rtol=0, atol=1e-6)
    assert loss == pytest.approx(-np.log((p * y).sum(1)).mean(), abs=1e-5)


@pytest.mark.parametrize("model", ["mlp", "lenet"])
def test_gradients_agree_with_finite_differences(model: str) -> None:
    one = Objective(dataclasses.replace(WORKLOAD, model=model), workers=1, seed=2)
    chosen = np.arange(64)
    gradient = one.gradient_of(one.initial, chosen)[0].astype(float)
    direction = np.random.default_rng(0).standard_normal(one.dimension)
    direction /= np.linalg.norm(direction)
    step = 1e-2
    ahead = one.gradient_of((one.initial + step * direction).astype(np.float32), chosen)[1]
    behind = one.gradient_of((one.initial - step * direction).astype(np.float32), chosen)[1]
    assert (ahead - behind) / (2 * step) == pytest.approx(gradient @ direction, rel=0.02, abs=2e-4)


def test_weight_decay_adds_its_multiple_of_the_model() -> None:
    plain = Objective(WORKLOAD, workers=1, seed=1)
    decayed = Objective(dataclasses.replace(WORKLOAD, weight_decay=0.5), workers=1, seed=1)
    g, d = plain.gradient(plain.initial, 0, 0)[0].copy(), decayed.gradient(plain.initial, 0, 0)[0]
    np.testing.assert_allclose(d - g, 0.5 * plain.initial, rtol=0, atol=1e-6)


def test_local_steps_follow_the_momentum_recursion() -> None:
    one = Objective(dataclasses.replace(WORKLOAD, momentum=0.9), workers=2, seed=1)
    model, velocity = one.initial.astype(float), np.zeros(one.dimension)
    for step in range(3, 8):
        velocity = 0.9 * velocity + one.gradient(model.astype(np.float32), 1, step * one.workload.batch)[0]
        model = model - 0.05 * velocity
    trained, _ = one.train(one.initial, 1, 3 * one.workload.batch, 5)
    np.testing.assert_allclose(trained, model, rtol=0, atol=1e-5)


def test_evaluation_in_slices_adds_up() -> None:
    one = Objective(WORKLOAD, workers=1, seed=1)
    whole = one.evaluate(one.initial, 0, 359)
    parts = [one.evaluate(one.initial, first, last) for first, last in ((0, 100), (100, 359))]
    np.testing.assert_array_equal(whole.hits, (parts[0] + parts[1]).hits)
    np.testing.assert_allclose(whole.losses, (parts[0] + parts[1]).losses, rtol=1e-5)


def test_a_loss_that_is_not_finite_says_what_may_help() -> None:
    one = Objective(WORKLOAD, workers=1, seed=1)
    with pytest.raises(NotFinite, match=r"a smaller lr than 0\.05"):
        one.gradient(np.full(one.dimension, np.inf, np.float32), 0, 0)


def test_batch_norm_is_evaluated_with_the_statistics_of_training_samples(tmp_path: Path) -> None:
    """Of a model that only normalises, then weighs: the mean of a thousand samples, and the mean of ten variances."""
    (tmp_path / "norm.py").write_text(
        "from torch import nn\n"
        "def net(data):\n"
        "    return nn.Sequential(nn.BatchNorm1d(20, affine=False), nn.Linear(20, 1, bias=False))\n"
    )
    one = Objective(Workload("linear", f"{tmp_path}/norm.py:net", batch=16, lr=0.1), workers=1, seed=1)
    model = np.ones(20, np.float32)
    one.gradient(model, 0, 0)  # which must leave nothing behind
    mean, variance = (values.numpy() for values in one.recalibrate(model))
    samples = one.data.train_inputs[np.linspace(0, 9999, 1000).astype(int)].astype(float)
    np.testing.assert_allclose(mean, samples.mean(axis=0), atol=1e-6)
    np.testing.assert_allclose(variance, samples.var(axis=0), rtol=0.1)
    tested, labels = one.data.test_inputs[:50].astype(float), one.data.test_labels[:50]
    scores = ((tested - mean) / np.sqrt(variance + 1e-5)).sum(axis=1)
    found = one.evaluate(model, 0, 50, one.recalibrate(model))
    assert found.losses.sum() == pytest.approx(((scores - labels) ** 2).sum() / 2, rel=1e-4)
