"""LeNet by formula against torch's own convolutions and derivatives."""

from __future__ import annotations

import numpy as np
import pytest

from testbed.workload.backends.numpy_lenet import LeNet, has_formula
from testbed.workload.backends.pytorch import TorchNet
from testbed.workload.datasets.registry import source


@pytest.mark.parametrize("name", ["fashion-mnist", "cifar10"])
def test_agrees_with_torch(name):
    data = source(name)
    ours, theirs = LeNet(data, 7), TorchNet("lenet", data, 7)
    assert ours.initial.tobytes() == theirs.initial.tobytes()
    random = np.random.default_rng(3)
    inputs = random.normal(size=(20, *data.shape)).astype(np.float32)
    inputs[:, :, :10] = 0.3  # as on a plain background, where all pixels that are pooled are equal
    labels = random.integers(0, data.classes, 20)
    gradient, loss = ours.gradient(ours.initial, inputs, labels)
    expected, expected_loss = theirs.gradient(ours.initial, inputs, labels)
    assert loss == pytest.approx(expected_loss, rel=1e-6)
    assert np.abs(gradient - expected).max() < 1e-5 * np.abs(expected).max()
    losses, hits = ours.scores(ours.initial, inputs, labels)
    expected_losses, expected_hits = theirs.scores(ours.initial, inputs, labels)
    assert losses == pytest.approx(expected_losses, rel=1e-5)
    assert (hits == expected_hits).all()


def test_small_images_are_left_to_torch():
    assert has_formula(source("mnist"))
    assert not has_formula(source("digits"))  # 8 x 8
