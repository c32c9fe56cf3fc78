"""Mapping of CUDA devices to the CPU and of NCCL to gloo, so that PyTorch scripts written for GPUs run unmodified.

The user's code sees its host's GPUs. Installed packages, including PyTorch itself, still see none and take their CPU
code paths. Functions are patched individually, because a `TorchFunctionMode` would apply to only one thread and would
slow down every operator.
"""

from __future__ import annotations

import contextlib
import inspect
import os
import sys
import time
from collections.abc import Callable
from functools import wraps
from types import SimpleNamespace
from typing import Any

import torch
import torch.distributed as dist
from testbed_compute.device import GPU, MEMORY, count_devices  # type: ignore[import-not-found]
from torch.distributed import device_mesh
from torch.utils._device import _device_constructors

EXTRA_FACTORIES = (
    "empty_like", "zeros_like", "ones_like", "full_like", "rand_like", "randn_like", "randint_like", "normal",
    "from_file", "set_default_device",
)  # fmt: skip
TENSOR_FACTORIES = ("new_empty", "new_zeros", "new_ones", "new_full", "new_tensor", "new_empty_strided", "new")
TENSOR_TYPES = ("Float", "Double", "Half", "BFloat16", "Long", "Int", "Short", "Char", "Byte", "Bool")
NO_OPS = ("set_device", "synchronize", "empty_cache", "init", "reset_peak_memory_stats", "reset_max_memory_allocated")
MEMORY_QUERIES = ("memory_allocated", "max_memory_allocated", "memory_reserved", "max_memory_reserved")
DEVICE_NAME = GPU.get("name", "CPU (mapped from CUDA)")
DEVICE_MEMORY = MEMORY
CAPABILITY = 9 if "float8" in GPU.get("flops", ()) else 8
"""Major compute capability, which scripts check before they use float8."""


def map_device(device: Any) -> Any:
    """Return the CPU for a CUDA device or a device index, and any other value unchanged."""
    if isinstance(device, torch.device):
        return torch.device("cpu") if device.type == "cuda" else device
    is_cuda = type(device) is int or (isinstance(device, str) and device.partition(":")[0] == "cuda")
    return "cpu" if is_cuda else device


def _map_backend(backend: Any) -> Any:
    return "gloo" if backend is not None and "nccl" in str(backend).lower() else backend


def _discard(_: Any) -> None:
    return None


def _map_arguments(owner: Any, name: str, positions: dict[str, int] | None = None, **maps: Any) -> None:
    """Patch a function so that the named arguments are converted. `positions` is needed if it has no signature."""
    if (function := getattr(owner, name, None)) is None:
        return
    if positions is None:
        positions = {key: index for index, key in enumerate(inspect.signature(function).parameters) if key in maps}
    by_index = {index: maps[key] for key, index in positions.items()}

    @wraps(function)
    def mapped(*args: Any, **kwargs: Any) -> Any:
        arguments = [by_index[index](arg) if index in by_index else arg for index, arg in enumerate(args)]
        return function(*arguments, **{key: maps[key](arg) if key in maps else arg for key, arg in kwargs.items()})

    setattr(owner, name, mapped)
    builtins = sys.modules.get("torch.jit._builtins")
    if builtins and owner is torch and inspect.isbuiltin(function):
        builtins._register_builtin(mapped, f"aten::{name}")  # keeps the function scriptable


def is_user_code(filename: str) -> bool:
    return not filename.startswith(os.path.dirname(torch.__file__)) and "-packages" + os.sep not in filename


def _override_for_user(owner: Any, name: str, replacement: Any) -> None:
    """Patch a callable so that the user's code calls `replacement`, and installed packages the original."""
    if (original := getattr(owner, name, None)) is None:
        return

    @wraps(original)
    def select(*args: Any, **kwargs: Any) -> Any:
        return (replacement if is_user_code(sys._getframe(1).f_code.co_filename) else original)(*args, **kwargs)

    setattr(owner, name, select)


def _returning(value: Any) -> Callable[..., Any]:
    return lambda *_, **__: value


class Event:
    """A `torch.cuda.Event` that measures the host's clock, on which compute time is charged."""

    def __init__(self, *_: Any, **__: Any) -> None:
        self._time = time.monotonic()

    def record(self, *_: Any, **__: Any) -> None:
        self._time = time.monotonic()

    def elapsed_time(self, end_event: Event) -> float:
        return 1e3 * (end_event._time - self._time)

    query = _returning(True)
    wait = synchronize = _returning(None)


class Stream(contextlib.nullcontext):  # type: ignore[type-arg]
    """A `torch.cuda.Stream` whose work is complete as soon as it has been issued."""

    def __init__(self, *_: Any, **__: Any) -> None:
        super().__init__(self)

    def record_event(self, event: Event | None = None) -> Event:
        event = event or Event()
        event.record()
        return event

    query = _returning(True)
    wait_stream = wait_event = synchronize = _returning(None)


def override_class(name: str, replacement: type) -> None:
    """Make a class of `torch.cuda` construct `replacement`. It remains a class, for annotations and `isinstance`."""

    def construct(cls: type, *args: Any, **kwargs: Any) -> Any:
        return replacement(*args, **kwargs)

    setattr(torch.cuda, name, type(name, (getattr(torch.cuda, name),), {"__new__": construct}))


def _map_tensors() -> None:
    constructors = _device_constructors()
    for name in {*(function.__name__ for function in constructors), *EXTRA_FACTORIES}:
        _map_arguments(torch, name, {"device": 0} if name == "set_default_device" else {}, device=map_device)
        if name not in EXTRA_FACTORIES and hasattr(torch, name):
            constructors.add(getattr(torch, name))  # `with torch.device(...)` looks functions up by their public name
    for name in TENSOR_FACTORIES:
        _map_arguments(torch.Tensor, name, {}, device=map_device)
    for owner in (torch.Tensor, torch.nn.Module):
        _map_arguments(owner, "to", {"device": 1}, device=map_device)
    _map_arguments(torch.utils._device.DeviceContext, "__init__", device=map_device)
    for name in ("cuda", "pin_memory"):
        setattr(torch.Tensor, name, lambda self, *_, **__: self)
    torch.Tensor.record_stream = _returning(None)  # type: ignore[method-assign]
    for name in TENSOR_TYPES:
        setattr(torch.cuda, f"{name}Tensor", getattr(torch, f"{name}Tensor"))
    torch.serialization.register_package(
        0, _discard, lambda storage, location: storage if location.startswith("cuda") else None
    )
    _map_arguments(torch.autocast, "__init__", device_type=map_device)

    generator = torch.Generator

    class GeneratorType(type(generator)):  # type: ignore[misc]
        """Metaclass of a stand-in for `torch.Generator` that creates, and recognises, ordinary CPU generators."""

        def __call__(cls, device: Any = "cpu") -> Any:
            return generator(map_device(device))

        def __instancecheck__(cls, instance: Any) -> bool:
            return isinstance(instance, generator)

    torch.Generator = GeneratorType("Generator", (generator,), {})  # type: ignore[misc]


def _map_runtime() -> None:
    properties = SimpleNamespace(name=DEVICE_NAME, total_memory=DEVICE_MEMORY, major=CAPABILITY, minor=0)
    results = {
        **dict.fromkeys(NO_OPS), **dict.fromkeys(MEMORY_QUERIES, 0),
        "is_available": True, "current_device": 0, "is_bf16_supported": True,
        "get_device_name": DEVICE_NAME, "get_device_capability": (CAPABILITY, 0), "get_device_properties": properties,
        "mem_get_info": (DEVICE_MEMORY, DEVICE_MEMORY), "memory_summary": "",
        "current_stream": Stream(), "default_stream": Stream(), "stream": Stream(),
        "get_rng_state": torch.zeros(0, dtype=torch.uint8), "set_rng_state": None,
    }  # fmt: skip
    for name, result in results.items():
        _override_for_user(torch.cuda, name, _returning(result))
    for name, result in {"range_push": 0, "range_pop": 0, "mark": None}.items():
        setattr(torch.cuda.nvtx, name, _returning(result))
    for name, replacement in (("Event", Event), ("Stream", Stream), ("device", Stream)):
        override_class(name, replacement)
    results = {
        "is_available": True, "current_accelerator": torch.device("cuda"),
        "current_device_index": 0, "set_device_index": None, "set_device_idx": None, "synchronize": None,
    }  # fmt: skip
    for name, result in results.items():
        _override_for_user(getattr(torch, "accelerator", None), name, _returning(result))
    for owner in (torch.cuda, getattr(torch, "accelerator", None)):
        _override_for_user(owner, "device_count", count_devices)


def _map_collectives() -> None:
    _map_arguments(dist, "init_process_group", backend=_map_backend, device_id=_discard, pg_options=_discard)
    _map_arguments(dist, "new_group", backend=_map_backend, device_id=_discard, pg_options=_discard)
    _map_arguments(dist, "barrier", device_ids=_discard)
    _override_for_user(dist, "is_nccl_available", _returning(True))
    _map_arguments(device_mesh, "init_device_mesh", device_type=map_device)
    _map_arguments(device_mesh.DeviceMesh, "__init__", device_type=map_device)
    dist.init_device_mesh = device_mesh.init_device_mesh  # type: ignore[attr-defined]
    _map_arguments(torch.nn.parallel.DistributedDataParallel, "__init__", device_ids=_discard, output_device=_discard)
    torch.nn.parallel.DistributedDataParallel._passing_sync_batchnorm_handle = _returning(None)  # type: ignore[method-assign]
    torch.nn.SyncBatchNorm.forward = _sync_batch_norm  # type: ignore[method-assign, assignment]


def _sync_batch_norm(layer: Any, inputs: torch.Tensor) -> torch.Tensor:
    """Compute `SyncBatchNorm`, which PyTorch implements only for GPUs, with one all-reduce in each pass."""
    if not (layer.training and dist.is_initialized()):
        return torch.nn.modules.batchnorm._BatchNorm.forward(layer, inputs)
    channels = inputs.transpose(0, 1).flatten(1).float()
    local = torch.cat([channels.sum(1), channels.square().sum(1), channels.new_tensor([channels.shape[1]])])
    totals = _AllReduce.apply(local, layer.process_group)
    count = totals[-1]
    mean, mean_square = (totals[:-1] / count).chunk(2)
    variance = (mean_square - mean.square()).clamp(min=0)
    if layer.track_running_stats:
        layer.num_batches_tracked += 1
        momentum = 1 / int(layer.num_batches_tracked) if layer.momentum is None else layer.momentum
        with torch.no_grad():
            layer.running_mean += momentum * (mean - layer.running_mean)
            layer.running_var += momentum * (variance * count / (count - 1) - layer.running_var)
    shape = (-1, *[1] * (inputs.dim() - 2))
    outputs = (inputs - mean.view(shape)) * (variance + layer.eps).rsqrt().view(shape)
    outputs = outputs if layer.weight is None else outputs * layer.weight.view(shape)
    result: torch.Tensor = outputs if layer.bias is None else outputs + layer.bias.view(shape)
    return result.to(inputs.dtype)


class _AllReduce(torch.autograd.Function):
    """Differentiable sum over a process group."""

    @staticmethod
    def forward(ctx: Any, tensor: torch.Tensor, group: Any) -> torch.Tensor:
        ctx.group, total = group, tensor.clone()
        dist.all_reduce(total, group=group)
        return total

    @staticmethod
    def backward(ctx: Any, *gradients: torch.Tensor) -> tuple[torch.Tensor, None]:
        total = gradients[0].clone(memory_format=torch.contiguous_format)
        dist.all_reduce(total, group=ctx.group)
        return total, None


def map_pipelining() -> None:
    """Patch `torch.distributed.pipelining`, once it is imported."""
    module = sys.modules["torch.distributed.pipelining.stage"]
    _map_arguments(module._PipelineStageBase, "__init__", device=map_device)


def map_torchrun() -> None:
    """Make `torchrun --nproc_per_node=gpu` start one rank for each device."""

    def count_ranks(option: str) -> str:
        return str(count_devices()) if option in ("gpu", "auto") else option

    _map_arguments(sys.modules["torch.distributed.run"], "determine_local_world_size", nproc_per_node=count_ranks)


def map_fsdp() -> None:
    """Patch `torch.distributed.fsdp`, once it is imported."""
    module = sys.modules["torch.distributed.fsdp"]
    construct = module.FullyShardedDataParallel.__init__

    @wraps(construct)
    def construct_on_cpu(*args: Any, **kwargs: Any) -> None:
        construct(*args, **{**kwargs, "device_id": torch.device("cpu")})

    module.FullyShardedDataParallel.__init__ = construct_on_cpu


def install() -> None:
    """Patch PyTorch."""
    _map_tensors()
    _map_runtime()
    _map_collectives()
