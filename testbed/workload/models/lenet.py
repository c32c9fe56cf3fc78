"""LeNet-5 as a PyTorch module."""

from torch import nn

from testbed.workload.datasets.base import DatasetInfo


def _get_output_size(size: int) -> int:
    """Return the feature map size after both convolution and pooling stages."""
    return size // 4 if size < 16 else (size // 2 - 4) // 2


def lenet(data: DatasetInfo) -> nn.Module:
    """Build LeNet-5 (LeCun et al. 1998) with ReLU and max pooling.

    The second convolution is padded for images smaller than 16 pixels.
    """
    channels, height, width = data.shape
    padding = (2 if height < 16 else 0, 2 if width < 16 else 0)
    return nn.Sequential(
        nn.Conv2d(channels, 6, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Conv2d(6, 16, 5, padding=padding), nn.ReLU(), nn.MaxPool2d(2),
        nn.Flatten(), nn.Linear(16 * _get_output_size(height) * _get_output_size(width), 120), nn.ReLU(),
        nn.Linear(120, 84), nn.ReLU(), nn.Linear(84, data.num_classes),
    )  # fmt: skip
