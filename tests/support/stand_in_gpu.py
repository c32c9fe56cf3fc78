"""A stand-in for a CUDA device, whose tensors are CPU tensors with marked storage.

It imitates what makes code fail on a GPU only: devices cannot be mixed, NumPy cannot read the device's memory, a
transfer copies, the generator exists only once CUDA has started, and an RNN can move its weights.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

import torch
from torch.overrides import TorchFunctionMode

NUM_GPUS = 2
MEMORY = 16 * 10**9
_MAY_MIX = {"copy_", "__set__", "view_as", "_has_compatible_shallow_copy_type"}
_INDEXING = {"__getitem__", "__setitem__"}
_READING = {"item", "tolist", "equal", "__float__", "__int__", "__bool__"}


def _is_on_gpu(tensor: torch.Tensor) -> bool:
    with torch._C.DisableTorchFunction():
        return getattr(tensor.untyped_storage(), "on_gpu", False)


def _move(tensor: torch.Tensor, on_gpu: bool) -> torch.Tensor:
    with torch._C.DisableTorchFunction():
        if _is_on_gpu(tensor) != on_gpu:
            tensor = tensor.clone()
            tensor.untyped_storage().on_gpu = on_gpu  # type: ignore[attr-defined]
    return tensor


def _list_tensors(value: Any) -> list[torch.Tensor]:
    if isinstance(value, torch.Tensor):
        return [value]
    if isinstance(value, dict):
        value = list(value.values())
    return [tensor for item in value for tensor in _list_tensors(item)] if isinstance(value, list | tuple) else []


class StandInGpu(TorchFunctionMode):
    """The device. `seeds` lists the seeds that its generator has received."""

    def __init__(self) -> None:
        super().__init__()
        self.is_started = False
        self.seeds: list[int] = []
        self.num_transferred = 0
        """Number of values that have been copied between the host and the device."""
        self.num_pinned = 0
        """Number of values that have been copied to pinned memory, which are those of the batches."""
        self.num_waits = 0
        """Number of times that the host has waited for the device while that had work to do."""
        self._is_busy = False

    def start(self) -> None:
        self.is_started = True

    def _wait(self) -> None:
        self.num_waits += self._is_busy
        self._is_busy = False

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs, name = kwargs or {}, func.__name__
        if name == "_parse_to":
            return func(*args, **kwargs)
        tensors = _list_tensors((args, kwargs))
        on_gpu = any(map(_is_on_gpu, tensors))
        if name == "__get__" and on_gpu and func.__self__.__name__ in ("device", "is_cuda"):
            return torch.device("cuda", 0) if func.__self__.__name__ == "device" else True
        if name == "is_pinned":
            return False
        if name == "pin_memory":
            self.num_pinned += args[0].numel()
            return args[0].clone()
        if on_gpu and name in _READING:
            self._wait()
        if name in ("to", "cuda", "cpu"):
            device, dtype, *_ = (
                torch._C._nn._parse_to(*args[1:], **kwargs) if name == "to" else (torch.device(name), None)
            )
            tensor = args[0].to(dtype or args[0].dtype)
            on_gpu = _is_on_gpu(args[0]) if device is None else device.type == "cuda"
            if tensor is not args[0]:
                tensor.untyped_storage().on_gpu = _is_on_gpu(args[0])
            self.is_started |= on_gpu
            if on_gpu != _is_on_gpu(tensor):
                self.num_transferred += tensor.size().numel()  # a lazy parameter has no numel
                if not kwargs.get("non_blocking"):
                    self._wait()
            return _move(tensor, on_gpu)
        if kwargs.get("device") is not None:
            on_gpu = torch.device(kwargs["device"]).type == "cuda"
            return _move(func(*args, **kwargs | {"device": "cpu"}), on_gpu)
        if on_gpu and name in ("numpy", "__array__"):
            raise TypeError("can't convert cuda:0 device type tensor to numpy")
        is_mixed = on_gpu and any(not _is_on_gpu(tensor) and tensor.ndim for tensor in tensors)
        if is_mixed and name not in _MAY_MIX and not (name in _INDEXING and _is_on_gpu(args[0])):
            raise RuntimeError(f"{name}: expected all tensors to be on the same device, but found cuda:0 and cpu")
        if is_mixed and name == "copy_":
            self.num_transferred += args[0].numel()
            self._wait()
        result = func(*args, **kwargs)
        if on_gpu and name not in _MAY_MIX:
            with torch._C.DisableTorchFunction():
                for tensor in _list_tensors(result):
                    tensor.untyped_storage().on_gpu = True  # type: ignore[attr-defined]
                    self._is_busy = True
        return result


def _flatten_parameters(rnn: torch.nn.RNNBase) -> None:
    with torch.no_grad():
        for weight in filter(_is_on_gpu, rnn.parameters()):
            weight.data = weight.clone()


@contextmanager
def use_stand_in_gpu() -> Iterator[StandInGpu]:
    """Make `cuda` denote the stand-in in this thread."""
    gpu = StandInGpu()
    functions = {
        "is_available": lambda: True, "device_count": lambda: NUM_GPUS, "init": gpu.start,
        "is_initialized": lambda: gpu.is_started, "manual_seed_all": gpu.seeds.append,
        "get_rng_state": lambda: torch.zeros(0), "set_rng_state": lambda state: None,
        "mem_get_info": lambda: (MEMORY, MEMORY), "memory_reserved": int, "max_memory_reserved": int,
    }  # fmt: skip
    with ExitStack() as stack:
        stack.enter_context(patch.multiple(torch.cuda, **functions))
        stack.enter_context(patch.object(torch.nn.RNNBase, "flatten_parameters", _flatten_parameters))
        if hasattr(torch, "accelerator"):  # with the CUDA build, optimisers would ask the driver about its streams
            stack.enter_context(patch.object(torch.accelerator, "current_accelerator", return_value=None))
        stack.enter_context(patch.object(torch, "use_deterministic_algorithms"))
        yield stack.enter_context(gpu)
