"""The memory that a process needs to train and evaluate a model, apart from the trainable parameters."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from testbed.workload.datasets.base import DatasetInfo, Modality

if TYPE_CHECKING:
    from torch import nn

TEXT_EVAL_BATCH_SIZE = 64
"""Evaluation batch size for text, chosen to fit in the CPU cache."""
MAX_EVAL_ELEMENTS = 2**22
"""Maximum number of input values in an evaluation batch of arrays."""
_ACTIVATIONS = {
    "cnn": (340, 128), "resnet20": (1530, 64), "resnet18": (4590, 256), "mobilenet": (1620, 128),
    "lstm": (35_700, 16_100), "transformer": (34_200, 2048),
}  # fmt: skip
"""What `measure_footprint` gives for the larger built-in models, per pixel or token."""


@dataclass(frozen=True)
class Footprint:
    """Sizes in bytes."""

    activations: int = 0
    """All that the backward pass needs for one sample."""
    largest_activation: int = 0
    frozen: int = 0
    """Frozen parameters and buffers."""


def choose_eval_batch_size(data: DatasetInfo, num_samples: int) -> int:
    """Return the number of samples to evaluate at a time, for a dataset of arrays."""
    if data.kind in (Modality.TEXT, Modality.TOKENS):
        return TEXT_EVAL_BATCH_SIZE
    return max(1, min(num_samples, MAX_EVAL_ELEMENTS // math.prod(data.shape)))


def get_built_in_footprint(model: str, data: DatasetInfo) -> Footprint:
    """Return the footprint of a built-in model, without importing PyTorch."""
    total, largest = _ACTIVATIONS.get(model.removesuffix("-bn"), (0, 0))
    positions = math.prod(data.shape[-2:])
    return Footprint(total * positions, largest * positions)


def measure_footprint(module: nn.Module, compute_gradient: Callable[[], object], batch_size: int) -> Footprint:
    """Observe the tensors that autograd saves during one gradient."""
    import torch

    weights = [*module.parameters(), *module.buffers()]
    sizes: dict[int, int] = {}
    frozen = 0

    def record(tensor: torch.Tensor) -> torch.Tensor:
        if sorted(tensor.shape) not in weight_shapes:  # a weight may have been transposed or normalised
            sizes[tensor.data_ptr()] = tensor.nbytes // batch_size
        return tensor.detach()

    with suppress(Exception):  # `torch.func` forbids these hooks, and a sparse tensor has no size
        weight_shapes = [sorted(weight.shape) for weight in weights]
        frozen = sum(weight.nbytes for weight in weights if not weight.requires_grad)
        with torch.autograd.graph.saved_tensors_hooks(record, lambda tensor: tensor):
            compute_gradient()
    return Footprint(sum(sizes.values()), max(sizes.values(), default=0), frozen)
