"""Conversion of half-precision and float64 inputs to the float32 of a module's parameters."""

from typing import Any

import torch
from torch.utils._pytree import tree_map_only

from testbed.workload.datasets.batches import map_leaves, open_objects


def convert_half_inputs(module: torch.nn.Module, args: Any, kwargs: Any) -> Any:
    """Convert half-precision inputs to float32, like the parameters of the module."""

    def convert(tensor: torch.Tensor) -> torch.Tensor:
        return tensor.float() if tensor.dtype in (torch.float16, torch.bfloat16) else tensor

    return tree_map_only(torch.Tensor, convert, (args, kwargs))


def has_doubles(inputs: Any) -> bool:
    leaves: list[Any] = []
    map_leaves(leaves.append, open_objects(inputs))
    return any(str(getattr(leaf, "dtype", "")).endswith("float64") for leaf in leaves)


def accept_doubles(net: torch.nn.Module) -> None:
    """Convert float64 inputs where they meet float32 weights. Code before that keeps its precision."""
    for module in net.modules():
        tensors = (*module.parameters(recurse=False), *module.buffers(recurse=False))
        has_weights = any(tensor.dtype == torch.float32 for tensor in tensors)
        is_library = type(module).__module__.startswith("torch.nn.") and not isinstance(module, torch.nn.Sequential)
        if has_weights or is_library:
            module.register_forward_pre_hook(_convert_doubles, with_kwargs=True)


def _convert_doubles(module: torch.nn.Module, args: Any, kwargs: Any) -> Any:
    def convert(tensor: torch.Tensor) -> torch.Tensor:
        return tensor.float() if tensor.dtype == torch.float64 else tensor

    return tree_map_only(torch.Tensor, convert, (args, kwargs))
