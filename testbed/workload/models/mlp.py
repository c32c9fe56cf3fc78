"""Softmax regression and the MLP as PyTorch modules. CPU runs use `testbed.workload.backends.numpy_mlp`."""

from __future__ import annotations

import math
from itertools import pairwise

from torch import nn

from testbed.workload.backends.numpy_mlp import HIDDEN
from testbed.workload.datasets.base import Source


def softmax(data: Source) -> nn.Module:
    """Build a single linear layer, for softmax or linear regression."""
    return _build_mlp(data, HIDDEN["softmax"])


def mlp(data: Source) -> nn.Module:
    """Build an MLP with one hidden layer."""
    return _build_mlp(data, HIDDEN["mlp"])


def _build_mlp(data: Source, hidden: tuple[int, ...]) -> nn.Module:
    widths = [math.prod(data.shape), *hidden, data.classes or 1]
    layers = [layer for pair in pairwise(widths) for layer in (nn.Linear(*pair), nn.ReLU())]
    return nn.Sequential(nn.Flatten(), *layers[:-1])
