"""Tests for the downsampled subset of Fashion-MNIST."""

import pytest

from testbed.workload.datasets.registry import DATASETS, load_dataset


def test_averages_blocks_of_the_first_images():
    if missing := DATASETS["fashion-mnist-small"].check():
        pytest.skip(missing)
    full, small = load_dataset("fashion-mnist"), load_dataset("fashion-mnist-small")
    assert (small.train_inputs.shape, small.test_inputs.shape) == ((12_000, 14, 14), (5_000, 14, 14))
    assert small.test_labels.tolist() == full.test_labels[:5_000].tolist()
    assert abs(small.train_inputs[-1] - full.train_inputs[11_999].reshape(14, 2, 14, 2).mean((1, 3))).max() <= 0.5
