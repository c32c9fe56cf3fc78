"""A count of the floating-point operations in forward and backward passes.

PyTorch's `FlopCounterMode` would also count an optimiser's, and its hooks break `torch.autograd.grad`.
"""

from collections.abc import Callable
from typing import Any

import torch
from torch.nn.modules.module import register_module_forward_hook, register_module_forward_pre_hook
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils.flop_counter import flop_registry
from torch.utils.module_tracker import ModuleTracker


class OperationCounter(TorchDispatchMode):
    """Context manager that reports the operations of each matrix product, convolution and attention in a pass.

    Its hooks stay on all modules, so it suits only a process that ends afterwards.
    """

    def __init__(self, report: Callable[[int], None]) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._report = report
        self._tracker = ModuleTracker()
        self._depth = 0
        """Number of modules whose `forward` is running."""
        register_module_forward_pre_hook(lambda *_: self._descend(1))
        register_module_forward_hook(lambda *_: self._descend(-1), always_call=True)

    def _descend(self, levels: int) -> None:
        self._depth += levels

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        count = flop_registry.get(func.overloadpacket)
        if count is None and torch.is_inference_mode_enabled():  # `linear` and the like then arrive whole
            with self:
                result = func.decompose(*args, **kwargs)
            if result is not NotImplemented:
                return result
        result = func(*args, **kwargs)
        if count is not None and (self._depth or self._tracker.is_bw):
            self._report(count(*args, **kwargs, out_val=result))
        return result
