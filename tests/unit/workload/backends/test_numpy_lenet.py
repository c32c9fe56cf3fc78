"""Tests for the NumPy LeNet against PyTorch."""

import numpy as np
import pytest

from testbed.workload.backends.numpy_lenet import LeNet, supports_dataset
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.datasets.registry import get_dataset_info


@pytest.mark.parametrize("name", ["fashion-mnist", "cifar10"])
def test_matches_torch(name):
    data = get_dataset_info(name)
    net, reference = LeNet(data, 7), TorchBackend("lenet", data, 7)
    assert net.initial.tobytes() == reference.initial.tobytes()
    rng = np.random.default_rng(3)
    inputs = rng.normal(size=(20, *data.shape)).astype(np.float32)
    inputs[:, :, :10] = 0.3  # a uniform background causes ties in max pooling
    labels = rng.integers(0, data.num_classes, 20)
    gradient, loss = net.compute_gradient(net.initial, inputs, labels)
    expected, expected_loss = reference.compute_gradient(net.initial, inputs, labels)
    assert loss == pytest.approx(expected_loss, rel=1e-6)
    assert np.abs(gradient - expected).max() < 1e-5 * np.abs(expected).max()
    losses, correct = net.evaluate(net.initial, inputs, labels)
    expected_losses, expected_correct = reference.evaluate(net.initial, inputs, labels)
    assert losses == pytest.approx(expected_losses, rel=1e-5)
    assert (correct == expected_correct).all()


def test_small_images_are_unsupported():
    assert supports_dataset(get_dataset_info("mnist"))
    assert not supports_dataset(get_dataset_info("digits"))  # 8 x 8
