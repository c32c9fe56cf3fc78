"""Fast products of bfloat16 matrices, for Muon's Newton-Schulz iteration on a CPU without AVX-512.

There, PyTorch multiplies such matrices in plain loops, and a step of Muon takes 8 to 35 times as long as with BLAS.
Those loops also accumulate in float32, so the results differ only by the order of the sums.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch.overrides import TorchFunctionMode

_PRODUCTS = (torch.Tensor.matmul, torch.addmm)


def has_slow_products(device: str) -> bool:
    """Return whether PyTorch lacks a fast kernel for products of bfloat16 matrices on a device."""
    return device == "cpu" and torch.backends.cpu.get_cpu_capability() != "AVX512"


class Float32Products(TorchFunctionMode):
    """Context in which products of bfloat16 matrices are computed in float32, and then rounded to bfloat16."""

    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        kwargs = kwargs or {}
        if func in _PRODUCTS and args[0].dtype == torch.bfloat16:
            return func(*(matrix.float() for matrix in args), **kwargs).bfloat16()
        return func(*args, **kwargs)
