"""Detection of a model that scales its own pixels, and must therefore get `uint8` images as they are."""

import warnings
from collections.abc import Callable
from typing import Any

import torch
from torch import nn
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_leaves

from testbed.usercode.errors import UserCodeError
from testbed.workload.feature_scale import MAX_SCALE


def scales_own_pixels(run: Callable[[], object], num_channels: int) -> bool:
    """Return whether a step runs on `uint8` images, and its first layer with parameters gets values of usual size."""
    try:
        with _FirstLayer(num_channels) as layer, warnings.catch_warnings(action="ignore"):
            run()
    except UserCodeError, RuntimeError:
        return False
    return layer.magnitude is not None and layer.magnitude <= MAX_SCALE


class _FirstLayer(TorchFunctionMode):
    """Context that finds the first operation that combines the images with parameters.

    It follows operations rather than submodules, because a model may apply its parameters with `torch.nn.functional`.
    """

    def __init__(self, num_channels: int) -> None:
        super().__init__()
        self._num_channels = num_channels
        self._from_images: dict[int, torch.Tensor] = {}  # the references keep the IDs unique
        self._from_parameters: dict[int, torch.Tensor] = {}
        self.magnitude: float | None = None
        """The largest absolute value that the operation receives from the images."""

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = func(*args, **(kwargs or {}))
        outputs = {id(tensor): tensor for tensor in _list_tensors(result)}
        if self.magnitude is not None or not outputs:
            return result
        inputs = _list_tensors((args, kwargs))
        if func in (torch.Tensor.to, torch.Tensor.type_as):  # a parameter may only supply the type
            inputs = inputs[:1]
        images = [tensor for tensor in inputs if tensor.dtype == torch.uint8 or id(tensor) in self._from_images]
        has_parameters = any(map(self._is_weight, inputs))
        if images and has_parameters:
            self.magnitude = max(float(tensor.detach().float().abs().max()) for tensor in images)
        elif images:
            self._from_images |= outputs
        elif has_parameters:
            self._from_parameters |= outputs
        return result

    def _is_weight(self, tensor: torch.Tensor) -> bool:
        if not isinstance(tensor, nn.Parameter):
            return id(tensor) in self._from_parameters
        return tensor.requires_grad or tensor.numel() > self._num_channels  # not a frozen mean of each channel


def _list_tensors(value: Any) -> list[torch.Tensor]:
    return [leaf for leaf in tree_leaves(value) if isinstance(leaf, torch.Tensor)]
