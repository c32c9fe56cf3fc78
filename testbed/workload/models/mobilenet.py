"""MobileNet, a small network of depthwise separable convolutions."""

from __future__ import annotations

from torch import nn

from testbed.workload.datasets.base import Source

STAGES = ((64, 1), (128, 2), (128, 1), (256, 2), (256, 1), (512, 2), *5 * [(512, 1)], (1024, 2), (1024, 1))
"""Channels and stride of the paper's table 1."""


def _normalised(convolution: nn.Conv2d) -> list[nn.Module]:
    nn.init.kaiming_normal_(convolution.weight, mode="fan_out", nonlinearity="relu")
    return [convolution, nn.GroupNorm(2, convolution.out_channels), nn.ReLU()]


def mobilenet(data: Source, width: float = 0.5) -> nn.Module:
    """Howard et al.: MobileNets: Efficient Convolutional Neural Networks for Mobile Vision Applications, 2017.

    All layers of the paper, with half the channels. Three things differ: the first convolution has stride 1, as images
    here are smaller than the paper's 224 pixels; group norm replaces batch norm; and weights are initialised as in
    He et al. 2015.
    """
    before = int(32 * width)
    layers = _normalised(nn.Conv2d(data.shape[0], before, 3, 1, 1, bias=False))
    for full, stride in STAGES:
        channels = int(full * width)
        layers += _normalised(nn.Conv2d(before, before, 3, stride, 1, groups=before, bias=False))
        layers += _normalised(nn.Conv2d(before, channels, 1, bias=False))
        before = channels
    return nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(before, data.classes))
