"""Faster evaluation of convolutional networks on the CPU, with bitwise identical outputs.

PyTorch's max pooling finds the position of each maximum even without gradients, which takes over half of a small CNN's
forward pass. The usual 2 x 2 pooling is therefore computed as an elementwise maximum of strided views.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import torch
from torch import nn
from torch.nn.functional import max_pool2d
from torch.overrides import TorchFunctionMode

_SUPPORTED = {
    "kernel_size": (2, (2, 2)), "stride": (None, 2, (2, 2)), "padding": (0, (0, 0)), "dilation": (1, (1, 1)),
    "ceil_mode": (False,), "return_indices": (False,),
}  # fmt: skip


class _FastPooling(TorchFunctionMode):
    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: dict[str, Any] | None = None
    ) -> Any:
        kwargs = kwargs or {}
        if func is max_pool2d and args:
            x, options = args[0], dict(zip(_SUPPORTED, args[1:], strict=False)) | kwargs
            is_supported = all(value in _SUPPORTED.get(name, ()) for name, value in options.items())
            if is_supported and x.ndim == 4 and x.is_contiguous() and min(x.shape[2:]) >= 2:
                x = torch.maximum(x[..., :-1:2, :], x[..., 1::2, :])
                return torch.maximum(x[..., :-1:2], x[..., 1::2]).contiguous()
        return func(*args, **kwargs)


def make_inference_context(net: nn.Module, device: str) -> AbstractContextManager[Any]:
    """Return a reusable context for a module's forward passes without gradients."""
    has_convolutions = any(isinstance(module, nn.Conv2d) for module in net.modules())
    has_attention = any(
        isinstance(module, nn.MultiheadAttention) for module in net.modules()
    )  # would lose its fast path
    return _FastPooling() if device == "cpu" and has_convolutions and not has_attention else nullcontext()
