"""The parts of `torch.cuda` that a timing-only run models: streams, memory statistics and copies to and from the host.

They replace the stand-ins of `testbed_cuda`.
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable
from functools import wraps
from typing import Any

import testbed_cuda  # type: ignore[import-not-found]
import torch
from testbed_compute.device import MEMORY  # type: ignore[import-not-found]
from torch import Tensor
from torch.utils._device import _device_constructors

from . import memory, streams
from .memory import usage

FACTORIES = ("empty", "zeros", "ones", "full", "rand", "randn")


def _is_host(device: Any) -> bool | None:
    """Return whether the caller's caller asks for the host; None if the argument does not tell.

    Every tensor reports the CPU as its device, so only the string "cpu" in the user's own code means the host.
    """
    if isinstance(device, str) and device == "cpu":
        return testbed_cuda.is_user_code(sys._getframe(2).f_code.co_filename) or None
    return False if isinstance(device, (str, int, torch.device)) else None


def _place_results(name: str) -> None:
    factory = getattr(torch, name)

    @wraps(factory)
    def create(*args: Any, pin_memory: bool = False, **kwargs: Any) -> Any:
        is_host = pin_memory or _is_host(kwargs.get("device"))
        if is_host is None:
            return factory(*args, **kwargs)
        with memory.place(is_host):
            return factory(*args, **kwargs)

    setattr(torch, name, create)
    if builtins := sys.modules.get("torch.jit._builtins"):
        builtins._register_builtin(create, f"aten::{name}")
    if factory in _device_constructors():
        _device_constructors().add(create)


def _map_copies() -> None:
    convert = Tensor.to

    @wraps(convert)
    def to(tensor: Tensor, *args: Any, **kwargs: Any) -> Tensor:
        is_host = _is_host(args[0] if args else kwargs.get("device"))
        result: Tensor = convert(tensor, *args, **kwargs)
        return result if is_host is None else memory.move(result, is_host)

    def cpu(tensor: Tensor, *_: Any, **__: Any) -> Tensor:
        result = memory.move(tensor, to_host=True)
        streams.get_current_stream().synchronize()
        return result

    methods: dict[str, Callable[..., Tensor]] = {
        "to": to,
        "cpu": cpu,
        "cuda": lambda tensor, *_, **__: memory.move(tensor, to_host=False),
        "pin_memory": lambda tensor, *_, **__: memory.pin(tensor),
    }
    for name, method in methods.items():
        setattr(Tensor, name, method)
    for name in FACTORIES:
        _place_results(name)
        _place_results(f"{name}_like")


def _get_statistics(*_: Any, **__: Any) -> dict[str, int]:
    statistics: dict[str, int] = defaultdict(int)
    for kind in ("allocated", "active", "reserved", "requested"):
        statistics[f"{kind}_bytes.all.current"] = usage.current
        statistics[f"{kind}_bytes.all.peak"] = usage.peak
    return statistics


def install() -> None:
    """Patch PyTorch, after `testbed_cuda` has."""
    _map_copies()
    testbed_cuda.override_class("Stream", streams.Stream)
    testbed_cuda.override_class("Event", streams.Event)
    functions = {
        "stream": streams.use_stream,
        "current_stream": streams.get_current_stream,
        "default_stream": streams.get_default_stream,
        "synchronize": streams.synchronise_device,
        "memory_stats": _get_statistics,
        "mem_get_info": lambda *_, **__: (max(0, MEMORY - usage.current), MEMORY),
        **dict.fromkeys(("memory_allocated", "memory_reserved"), lambda *_, **__: usage.current),
        **dict.fromkeys(("max_memory_allocated", "max_memory_reserved"), lambda *_, **__: usage.peak),
        **dict.fromkeys(("reset_peak_memory_stats", "reset_max_memory_allocated"), usage.reset_peak),
    }
    for module in (torch.cuda, torch.accelerator):
        for name, function in functions.items():
            if hasattr(module, name):
                setattr(module, name, _wrap(getattr(module, name), function))


def _wrap(original: Callable[..., Any], function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a distinct function for each name, which TorchDynamo's tables require when it is imported."""

    @wraps(original)
    def call(*args: Any, **kwargs: Any) -> Any:
        return function(*args, **kwargs)

    return call
