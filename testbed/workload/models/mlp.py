"""The simplest models as torch modules, for other devices than the CPU. `testbed.workload.backends.numpy_mlp` has their formulas."""

from __future__ import annotations

import math
from itertools import pairwise

from torch import nn

from testbed.workload.backends.numpy_mlp import HIDDEN
from testbed.workload.datasets.base import Source


def softmax(data: Source) -> nn.Module:
    """Softmax regression: one linear layer; linear regression if labels are numbers."""
    return _connected(data, HIDDEN["softmax"])


def mlp(data: Source) -> nn.Module:
    """One hidden layer."""
    return _connected(data, HIDDEN["mlp"])


def _connected(data: Source, hidden: tuple[int, ...]) -> nn.Module:
    widths = [math.prod(data.shape), *hidden, data.classes or 1]
    layers = [layer for pair in pairwise(widths) for layer in (nn.Linear(*pair), nn.ReLU())]
    return nn.Sequential(nn.Flatten(), *layers[:-1])
