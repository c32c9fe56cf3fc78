"""The memory that a process needs to train and evaluate a model, apart from the trainable parameters."""

import math
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from testbed.workload.datasets.base import DatasetInfo, Modality

if TYPE_CHECKING:
    from torch import nn

TEXT_EVAL_BATCH_SIZE = 64
"""Evaluation batch size for text, chosen to fit in the CPU cache."""
MAX_EVAL_ELEMENTS = 2**22
"""Maximum number of input values in an evaluation batch of arrays."""
SPLIT_EVAL_PIXELS = 100 * 32 * 32
"""Pixels in an evaluation batch of a convolutional model on the CPU. Larger activations are slow to allocate."""
MIN_SPLIT_BATCH_SIZE = 8
_CONVOLUTIONAL = ("cnn", "resnet20", "resnet18", "mobilenet")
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
    splits_evaluation: bool = False
    """Whether the CPU evaluates the model in smaller batches; see `TorchBackend.splits_evaluation`."""


def choose_eval_batch_size(data: DatasetInfo, num_samples: int, *, is_split: bool = False) -> int:
    """Return the number of samples to evaluate at a time, for a dataset of arrays."""
    if data.kind in (Modality.TEXT, Modality.TOKENS):
        return TEXT_EVAL_BATCH_SIZE
    if is_split:
        num_samples = min(num_samples, max(MIN_SPLIT_BATCH_SIZE, SPLIT_EVAL_PIXELS // math.prod(data.shape[-2:])))
    return max(1, min(num_samples, MAX_EVAL_ELEMENTS // math.prod(data.shape)))


def get_built_in_footprint(model: str, data: DatasetInfo) -> Footprint:
    """Return the footprint of a built-in model, without importing PyTorch."""
    name = model.removesuffix("-bn")
    total, largest = _ACTIVATIONS.get(name, (0, 0))
    positions = math.prod(data.shape[-2:])
    return Footprint(total * positions, largest * positions, splits_evaluation=name in _CONVOLUTIONAL)


def measure_footprint(module: nn.Module, compute_gradient: Callable[[int], object]) -> Footprint:
    """Observe how the tensors that autograd saves grow with the batch size, which `compute_gradient` takes."""
    frozen = 0
    with suppress(Exception):  # `torch.func` forbids the hooks, and a sparse tensor has no size
        frozen = sum(weight.nbytes for weight in (*module.parameters(), *module.buffers()) if not weight.requires_grad)
        small, large = (_list_saved_sizes(compute_gradient, size) for size in (_SMALL_BATCH, _LARGE_BATCH))
        total = max(0, sum(large) - sum(small)) // (_LARGE_BATCH - _SMALL_BATCH)
        largest = max(Counter(large) - Counter(small), default=0) // _LARGE_BATCH
        largest = max(largest, _measure_frozen_output(module, compute_gradient))
        return Footprint(total, largest, frozen)
    return Footprint(frozen=frozen)


def _measure_frozen_output(module: nn.Module, compute_gradient: Callable[[int], object]) -> int:
    """Return the bytes per sample of the largest output of a layer for which autograd saves nothing."""
    import torch

    sizes = [0]

    def record(layer: nn.Module, inputs: object, output: object) -> None:
        if isinstance(output, torch.Tensor) and not output.requires_grad and output.shape[:1] == (_LARGE_BATCH,):
            sizes.append(output.numel() * output.element_size())

    with ExitStack() as hooks:
        for layer in module.modules():
            if list(layer.parameters(recurse=False)):
                hooks.enter_context(layer.register_forward_hook(record))
        compute_gradient(_LARGE_BATCH)
    return max(sizes) // _LARGE_BATCH


def _list_saved_sizes(compute_gradient: Callable[[int], object], batch_size: int) -> list[int]:
    import torch

    sizes: dict[int, int] = {}

    def record(tensor: torch.Tensor) -> torch.Tensor:
        sizes[tensor.data_ptr()] = tensor.nbytes
        return tensor.detach()

    with torch.autograd.graph.saved_tensors_hooks(record, lambda tensor: tensor):
        compute_gradient(batch_size)
    return list(sizes.values())
