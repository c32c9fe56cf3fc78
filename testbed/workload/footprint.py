"""The memory that a process needs to train and evaluate a model, apart from the trainable parameters."""

from __future__ import annotations

import math
from collections import Counter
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
_SMALL_BATCH, _LARGE_BATCH = 2, 6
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


def measure_footprint(module: nn.Module, compute_gradient: Callable[[int], object]) -> Footprint:
    """Observe how the tensors that autograd saves grow with the batch size, which `compute_gradient` takes."""
    frozen = 0
    with suppress(Exception):  # `torch.func` forbids the hooks, and a sparse tensor has no size
        frozen = sum(weight.nbytes for weight in (*module.parameters(), *module.buffers()) if not weight.requires_grad)
        small, large = (_list_saved_sizes(compute_gradient, size) for size in (_SMALL_BATCH, _LARGE_BATCH))
        total = max(0, sum(large) - sum(small)) // (_LARGE_BATCH - _SMALL_BATCH)
        largest = max(Counter(large) - Counter(small), default=0) // _LARGE_BATCH
        return Footprint(total, largest, frozen)
    return Footprint(frozen=frozen)


def _list_saved_sizes(compute_gradient: Callable[[int], object], batch_size: int) -> list[int]:
    import torch

    sizes: dict[int, int] = {}

    def record(tensor: torch.Tensor) -> torch.Tensor:
        sizes[tensor.data_ptr()] = tensor.nbytes
        return tensor.detach()

    with torch.autograd.graph.saved_tensors_hooks(record, lambda tensor: tensor):
        compute_gradient(batch_size)
    return list(sizes.values())
