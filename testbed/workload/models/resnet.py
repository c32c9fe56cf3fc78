"""Residual networks, He et al.: Deep Residual Learning for Image Recognition, 2016.

Weights are initialised as in the paper, normal with variance 2 / fan (He et al. 2015). Where the paper uses batch norm,
`resnet20` and `resnet18` use group norm (Wu, He 2018): batch statistics are not part of the vector that workers
exchange, and differ between workers with different data. There are two groups, as in Reddi et al.: Adaptive Federated
Optimization, 2021. `resnet20_bn` and `resnet18_bn` are the paper's own versions, with the same number of parameters.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

import torch
from torch import nn

from testbed.workload.datasets.base import Source

Norm: TypeAlias = Callable[[int], nn.Module]
"""Returns a normalisation layer for a number of channels."""

LARGE = 64
"""side length in pixels from which images are first downsampled, as those of ImageNet are."""


def _groups(channels: int) -> nn.Module:
    return nn.GroupNorm(2, channels)


class Block(nn.Module):
    """Residual block: two convolutions of 3 x 3 with a shortcut around them."""

    def __init__(self, before: int, channels: int, stride: int, norm: Norm, project: bool) -> None:
        """Where the shape changes, the shortcut is a convolution of 1 x 1 if `project` (the paper's option B); else it
        takes every other pixel, and pads the new channels with zeros (option A).
        """
        super().__init__()
        self.way = nn.Sequential(
            nn.Conv2d(before, channels, 3, stride, 1, bias=False), norm(channels), nn.ReLU(),
            nn.Conv2d(channels, channels, 3, 1, 1, bias=False), norm(channels),
        )  # fmt: skip
        self.shortcut: nn.Module = nn.Identity()
        if project and before != channels:
            self.shortcut = nn.Sequential(nn.Conv2d(before, channels, 1, stride, bias=False), norm(channels))
        elif before != channels:
            self.shortcut = nn.Sequential(nn.MaxPool2d(1, stride), nn.ZeroPad3d((0, 0, 0, 0, 0, channels - before)))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Map feature maps to feature maps."""
        return nn.functional.relu(self.way(x) + self.shortcut(x))


def _resnet(stem: list[nn.Module], widths: list[int], blocks: int, norm: Norm, project: bool, out: int) -> nn.Module:
    """A stem with `widths[0]` output channels, blocks of each width, global average pooling and a linear layer."""
    layers, before = stem, widths[0]
    for channels in widths:
        for _ in range(blocks):
            layers.append(Block(before, channels, 1 if before == channels else 2, norm, project))
            before = channels
    net = nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(before, out))
    for module in net.modules():
        if isinstance(module, nn.Conv2d):
            nn.init.kaiming_normal_(module.weight, mode="fan_out", nonlinearity="relu")
    return net


def resnet20(data: Source, norm: Norm = _groups) -> nn.Module:
    """The paper's network for CIFAR-10: three blocks each of 16, 32 and 64 channels, 0.27 million parameters."""
    stem = [nn.Conv2d(data.shape[0], 16, 3, 1, 1, bias=False), norm(16), nn.ReLU()]
    return _resnet(stem, [16, 32, 64], 3, norm, False, data.classes)


def resnet18(data: Source, norm: Norm = _groups) -> nn.Module:
    """The paper's smallest network for ImageNet: two blocks each of 64, 128, 256 and 512 channels.

    Small images are not downsampled at first: a convolution of 3 x 3 replaces that of 7 x 7 with stride and pooling.
    """
    if min(data.shape[1:]) < LARGE:
        stem = [nn.Conv2d(data.shape[0], 64, 3, 1, 1, bias=False), norm(64), nn.ReLU()]
    else:
        first = nn.Conv2d(data.shape[0], 64, 7, 2, 3, bias=False)
        stem = [first, norm(64), nn.ReLU(), nn.MaxPool2d(3, 2, 1)]
    return _resnet(stem, [64, 128, 256, 512], 2, norm, True, data.classes)


def resnet20_bn(data: Source) -> nn.Module:
    """`resnet20` with batch normalisation, as in the paper."""
    return resnet20(data, nn.BatchNorm2d)


def resnet18_bn(data: Source) -> nn.Module:
    """`resnet18` with batch normalisation, as in the paper."""
    return resnet18(data, nn.BatchNorm2d)
