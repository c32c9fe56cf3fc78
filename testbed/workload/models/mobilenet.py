"""MobileNet, a small network of depthwise separable convolutions."""

from torch import nn

from testbed.workload.datasets.base import DatasetInfo

STAGES = ((64, 1), (128, 2), (128, 1), (256, 2), (256, 1), (512, 2), *5 * [(512, 1)], (1024, 2), (1024, 1))
"""Output channels and stride of each stage, from Table 1 of the paper."""


def _make_block(conv: nn.Conv2d) -> list[nn.Module]:
    nn.init.kaiming_normal_(conv.weight, mode="fan_out", nonlinearity="relu")
    return [conv, nn.GroupNorm(2, conv.out_channels), nn.ReLU()]


def mobilenet(data: DatasetInfo, width: float = 0.5) -> nn.Module:
    """Build MobileNet with a width multiplier of `width`.

    From Howard et al.: MobileNets: Efficient Convolutional Neural Networks for Mobile Vision Applications, 2017. Unlike
    the paper, this uses stride 1 in the first convolution (inputs are smaller than 224 pixels), GroupNorm instead of
    BatchNorm, and Kaiming initialisation (He et al. 2015).
    """
    in_channels = int(32 * width)
    layers = _make_block(nn.Conv2d(data.shape[0], in_channels, 3, 1, 1, bias=False))
    for base_channels, stride in STAGES:
        out_channels = int(base_channels * width)
        layers += _make_block(nn.Conv2d(in_channels, in_channels, 3, stride, 1, groups=in_channels, bias=False))
        layers += _make_block(nn.Conv2d(in_channels, out_channels, 1, bias=False))
        in_channels = out_channels
    return nn.Sequential(*layers, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(in_channels, data.num_classes))
