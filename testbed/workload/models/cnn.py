"""The convolutional network of the first paper on federated averaging."""

from __future__ import annotations

from torch import nn

from testbed.workload.datasets.base import Source


def cnn(data: Source) -> nn.Module:
    """Two convolutions of 5 x 5, each with 2 x 2 max pooling, and 512 units: 1,663,370 parameters on MNIST.

    McMahan et al.: Communication-Efficient Learning of Deep Networks from Decentralized Data, 2017. The parameter
    count is from the paper, and implies that the convolutions are padded.
    """
    channels, height, width = data.shape
    return nn.Sequential(
        nn.Conv2d(channels, 32, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Conv2d(32, 64, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Flatten(), nn.Linear(64 * (height // 4) * (width // 4), 512), nn.ReLU(),
        nn.Linear(512, data.classes),
    )  # fmt: skip
