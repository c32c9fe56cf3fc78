"""Residual networks, He et al.: Deep Residual Learning for Image Recognition, 2016.

Weights use Kaiming normal initialisation with variance 2 / fan (He et al. 2015), as in the paper. `resnet20` and
`resnet18` replace BatchNorm with GroupNorm (Wu, He 2018), because batch statistics are not exchanged and diverge on
non-IID data. They use two groups, following Reddi et al.: Adaptive Federated Optimization, 2021. `resnet20_bn` and
`resnet18_bn` are the original architectures and have the same parameter counts.
"""

from collections.abc import Callable

import torch
from torch import nn

from testbed.workload.datasets.base import DatasetInfo

type Norm = Callable[[int], nn.Module]
"""Factory for a normalisation layer, given the number of channels."""

MIN_IMAGENET_SIZE = 64
"""Minimum image size in pixels for which the downsampling ImageNet stem is used."""


def _make_group_norm(channels: int) -> nn.Module:
    return nn.GroupNorm(2, channels)


class Block(nn.Module):
    """Residual block with two 3 x 3 convolutions."""

    def __init__(self, in_planes: int, planes: int, stride: int, norm: Norm, project: bool) -> None:
        """Build the block.

        If the shape changes, the shortcut is a 1 x 1 convolution when `project` is true (option B in the paper).
        Otherwise it subsamples the input and zero-pads the new channels (option A).
        """
        super().__init__()
        self.residual = nn.Sequential(
            nn.Conv2d(in_planes, planes, 3, stride, 1, bias=False), norm(planes), nn.ReLU(),
            nn.Conv2d(planes, planes, 3, 1, 1, bias=False), norm(planes),
        )  # fmt: skip
        self.shortcut: nn.Module = nn.Identity()
        if project and in_planes != planes:
            self.shortcut = nn.Sequential(nn.Conv2d(in_planes, planes, 1, stride, bias=False), norm(planes))
        elif in_planes != planes:
            self.shortcut = nn.Sequential(nn.MaxPool2d(1, stride), nn.ZeroPad3d((0, 0, 0, 0, 0, planes - in_planes)))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Apply the block."""
        return nn.functional.relu(self.residual(x) + self.shortcut(x))


def _resnet(
    stem: list[nn.Module], widths: list[int], num_blocks: int, norm: Norm, project: bool, num_classes: int
) -> nn.Module:
    """Assemble a stem with `widths[0]` output channels, one stage per width, average pooling and a classifier."""
    layers, in_planes = stem, widths[0]
    for planes in widths:
        for _ in range(num_blocks):
            layers.append(Block(in_planes, planes, 1 if in_planes == planes else 2, norm, project))
            in_planes = planes
    net = nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(in_planes, num_classes))
    for module in net.modules():
        if isinstance(module, nn.Conv2d):
            nn.init.kaiming_normal_(module.weight, mode="fan_out", nonlinearity="relu")
    return net


def resnet20(data: DatasetInfo, norm: Norm = _make_group_norm) -> nn.Module:
    """Build the CIFAR-10 ResNet-20: three blocks each of 16, 32 and 64 channels (0.27 million parameters)."""
    stem = [nn.Conv2d(data.shape[0], 16, 3, 1, 1, bias=False), norm(16), nn.ReLU()]
    return _resnet(stem, [16, 32, 64], 3, norm, False, data.num_classes)


def resnet18(data: DatasetInfo, norm: Norm = _make_group_norm) -> nn.Module:
    """Build ResNet-18: two blocks each of 64, 128, 256 and 512 channels.

    For small images, a 3 x 3 convolution replaces the strided 7 x 7 convolution and max pooling of the ImageNet stem.
    """
    if min(data.shape[1:]) < MIN_IMAGENET_SIZE:
        stem = [nn.Conv2d(data.shape[0], 64, 3, 1, 1, bias=False), norm(64), nn.ReLU()]
    else:
        stem = [nn.Conv2d(data.shape[0], 64, 7, 2, 3, bias=False), norm(64), nn.ReLU(), nn.MaxPool2d(3, 2, 1)]
    return _resnet(stem, [64, 128, 256, 512], 2, norm, True, data.num_classes)


def resnet20_bn(data: DatasetInfo) -> nn.Module:
    """Build ResNet-20 with batch normalisation."""
    return resnet20(data, nn.BatchNorm2d)


def resnet18_bn(data: DatasetInfo) -> nn.Module:
    """Build ResNet-18 with batch normalisation."""
    return resnet18(data, nn.BatchNorm2d)
