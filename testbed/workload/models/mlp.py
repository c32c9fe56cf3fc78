"""Softmax regression and the MLP as PyTorch modules. CPU runs use `testbed.workload.backends.numpy_mlp`."""

import math
from itertools import pairwise

from torch import nn

from testbed.workload.backends.numpy_mlp import HIDDEN_SIZES
from testbed.workload.datasets.base import DatasetInfo


def softmax(data: DatasetInfo) -> nn.Module:
    """Build a single linear layer, for softmax or linear regression."""
    return _build_mlp(data, HIDDEN_SIZES["softmax"])


def mlp(data: DatasetInfo) -> nn.Module:
    """Build an MLP with one hidden layer."""
    return _build_mlp(data, HIDDEN_SIZES["mlp"])


def _build_mlp(data: DatasetInfo, hidden: tuple[int, ...]) -> nn.Module:
    widths = [math.prod(data.shape), *hidden, data.num_outputs]
    layers = [layer for pair in pairwise(widths) for layer in (nn.Linear(*pair), nn.ReLU())]
    return nn.Sequential(nn.Flatten(), *layers[:-1])
