"""The record of a process's steps, transfers and warnings, which `testbed.engines.programs.timing_logs` reads.

Each line of `timing/HOST.PID` is a JSON array that starts with the kind of event and its time.
"""

from __future__ import annotations

import atexit
import json
import os
import sys
import time
from functools import wraps
from types import FrameType
from typing import Any

import torch
from testbed_compute.device import STEP_CALLBACKS, get_device  # type: ignore[import-not-found]
from torch.optim.optimizer import register_optimizer_step_post_hook

LIBRARY_DIRS = (os.path.dirname(torch.__file__) + os.sep, os.path.dirname(os.path.dirname(__file__)) + os.sep)
_logged: set[tuple[Any, ...]] = set()


class _Progress:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.has_started = False
        self.is_in_pass = False


_progress = _Progress()


def write(kind: str, *values: Any) -> None:
    """Append an event to the log, unless this is the warm start."""
    if directory := os.environ.get("TESTBED_PACE"):
        with open(os.path.join(directory, "timing", f"{os.uname().nodename}.{os.getpid()}"), "ab", buffering=0) as file:
            file.write(json.dumps([kind, time.monotonic(), *values]).encode() + b"\n")


def write_once(kind: str, *values: Any, key: Any = None) -> None:
    """Append an event unless this process has logged one of the same kind and `key`."""
    if (entry := (os.getpid(), kind, key)) not in _logged:
        _logged.add(entry)
        write(kind, *values)


def is_training() -> bool:
    """Return whether this process has started a forward pass with gradients."""
    return _progress.has_started


def is_initialising() -> bool:
    """Return whether the caller runs within `torch.nn.init`, whose work does not affect any step."""
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_code.co_filename != torch.nn.init.__file__:
        frame = frame.f_back
    return frame is not None


def warn(what: str) -> None:
    """Log that `what` depends on skipped values, with the innermost source line outside PyTorch."""
    if is_initialising():  # such as the rejection sampling of `trunc_normal_`
        return
    frame: FrameType = sys._getframe(1)
    while frame.f_back and frame.f_code.co_filename.startswith(LIBRARY_DIRS):
        frame = frame.f_back
    location = f"{frame.f_code.co_filename.removeprefix(os.getcwd() + os.sep)}:{frame.f_lineno}"
    write_once("warning", location, what, key=location)


def _log_charges(kind: str) -> None:
    device = get_device()
    write(kind, device.total, device.uncharged, device.model_bytes)


def log_forward(*_: Any) -> None:
    """Log the start of a forward pass with gradients, unless one is in progress."""
    if torch.is_grad_enabled() and not _progress.is_in_pass:
        if not _progress.has_started:
            get_device().synchronise()
        _progress.has_started = True
        _progress.is_in_pass = True
        _log_charges("forward")


def _log_end(kind: str) -> None:
    get_device().synchronise()
    _progress.is_in_pass = False
    _log_charges(kind)


def _log_exit() -> None:
    if get_device().uncharged:
        _log_charges("exit")


def _watch_policy(policy: Any) -> None:
    construct = policy.__init__

    @wraps(construct)
    def construct_and_log(self: Any, *args: Any, **kwargs: Any) -> None:
        construct(self, *args, **kwargs)
        if getattr(self, "offload_params", True):
            write_once("offload")

    policy.__init__ = construct_and_log


def watch_offloading() -> None:
    """Log any use of FSDP's CPU offloading, whose copies cannot be told from those within the device."""
    module = sys.modules["torch.distributed.fsdp"]
    for name in ("CPUOffload", "CPUOffloadPolicy"):
        if hasattr(module, name):
            _watch_policy(getattr(module, name))


def _watch_compilation() -> None:
    """Log any use of `torch.compile` outside PyTorch itself, since its fusion is not modelled."""
    compile_model = torch.compile

    @wraps(compile_model)
    def compile_and_log(*args: Any, **kwargs: Any) -> Any:
        caller = sys._getframe(1).f_code
        is_own = caller is torch.nn.Module.compile.__code__ or not caller.co_filename.startswith(LIBRARY_DIRS)
        if is_own and not kwargs.get("disable"):
            write_once("compile")
        return compile_model(*args, **kwargs)

    torch.compile = compile_and_log


def install() -> None:
    """Log the start of each forward pass of training, and the end of each backward pass and optimiser step."""
    torch.nn.modules.module.register_module_forward_pre_hook(log_forward)
    STEP_CALLBACKS.append(lambda _: _log_end("backward"))
    register_optimizer_step_post_hook(lambda *_: _log_end("update"))
    _watch_compilation()
    atexit.register(_log_exit)
    os.register_at_fork(after_in_child=_progress.reset)
