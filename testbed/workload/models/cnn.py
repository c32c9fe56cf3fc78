"""The CNN from the FedAvg paper."""

from torch import nn

from testbed.workload.datasets.base import DatasetInfo


def cnn(data: DatasetInfo) -> nn.Module:
    """Build a CNN with two 5 x 5 convolutions, each followed by 2 x 2 max pooling, and 512 hidden units.

    From McMahan et al.: Communication-Efficient Learning of Deep Networks from Decentralized Data, 2017. The paper's
    count of 1,663,370 parameters on MNIST implies padded convolutions.
    """
    channels, height, width = data.shape
    return nn.Sequential(
        nn.Conv2d(channels, 32, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Conv2d(32, 64, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Flatten(), nn.Linear(64 * (height // 4) * (width // 4), 512), nn.ReLU(),
        nn.Linear(512, data.num_classes),
    )  # fmt: skip
