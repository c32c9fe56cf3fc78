"""Coexistence with `torch.compile`, which must neither compile the hooks nor be charged for tracing a model."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from typing import Any

import torch


def is_tracing() -> bool:
    """Return whether operators are being traced with fake tensors instead of executed."""
    guards = sys.modules.get("torch._guards")
    return guards is not None and guards.detect_fake_mode() is not None


def hide_from_dynamo(function: Callable[..., Any]) -> Callable[..., Any]:
    """Decorate a function so that it runs eagerly, as `torch.compiler.disable` does, without importing TorchDynamo."""
    frames = getattr(getattr(torch._C, "_dynamo", None), "eval_frame", None)
    if frames is None:  # before PyTorch 2
        return function

    def run_eagerly(*args: Any, **kwargs: Any) -> Any:
        callback = frames.set_eval_frame(None)
        try:
            return function(*args, **kwargs)
        finally:
            frames.set_eval_frame(callback)

    if hasattr(frames, "skip_code"):  # before PyTorch 2.7
        frames.skip_code(run_eagerly.__code__)
    else:
        skip = frames._FrameAction.SKIP
        frames.set_code_exec_strategy(run_eagerly.__code__, frames._FrameExecStrategy(skip, skip))
    return wraps(function)(run_eagerly)
