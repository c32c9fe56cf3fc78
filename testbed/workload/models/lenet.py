"""LeNet-5, the classic small convolutional network."""

from __future__ import annotations

from torch import nn

from testbed.workload.datasets.base import Source


def _side(size: int) -> int:
    """Side length of the feature maps after both convolutions and poolings."""
    return size // 4 if size < 16 else (size // 2 - 4) // 2


def lenet(data: Source) -> nn.Module:
    """LeNet-5 with ReLU and max pooling, after LeCun et al. 1998.

    The second convolution is padded if the image is too small for it, such as 8 x 8.
    """
    channels, height, width = data.shape
    padding = (2 if height < 16 else 0, 2 if width < 16 else 0)
    return nn.Sequential(
        nn.Conv2d(channels, 6, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Conv2d(6, 16, 5, padding=padding), nn.ReLU(), nn.MaxPool2d(2),
        nn.Flatten(), nn.Linear(16 * _side(height) * _side(width), 120), nn.ReLU(),
        nn.Linear(120, 84), nn.ReLU(), nn.Linear(84, data.classes),
    )  # fmt: skip
