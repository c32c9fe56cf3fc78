"""Start-up hook that transparently applies the experiment's step times to PyTorch programs.

Computation takes no virtual time in a guest. The outermost module therefore sleeps for a third of the step before its
forward pass. The remainder elapses as gradients become ready, in proportion to parameter size, so DDP communication
overlaps with the backward pass as it does on real hardware.
"""

from __future__ import annotations

import atexit
import importlib.machinery
import importlib.util
import json
import os
import sys
import time
from itertools import cycle
from typing import Any

FORWARD_FRACTION = 1 / 3
"""Fraction of a step spent in the forward pass. The backward pass takes about twice as long."""
SCHEDULE_ENV_VAR = "TESTBED_PACE"
"""Environment variable with the path of this worker's step times and slowdown schedule."""


class StepTimer:
    """Module hooks that stretch training steps to their modelled duration."""

    def __init__(self) -> None:
        self._file = ""
        self._steps: Any = None
        self._slowdowns: list[tuple[float, float]] = []
        self._module: Any = None
        self._backward_time = 0.0
        """Duration of the current backward pass, in seconds."""
        self._numel = 1
        self._hooked_ids: set[int] = set()
        self._start = self._end = 0.0
        """Start of the current step, and end of its latest compute interval."""
        self._cpu_time = 0.0
        """Thread CPU time at the end of the latest compute interval."""
        self._spans_fd: int | None = None
        """Descriptor of the file that records step intervals, if any."""

    def pre_forward(self, module: Any, _: Any) -> None:
        """Begin a step with the forward pass of the outermost module."""
        import torch

        if self._module is not None:
            return
        self._module = module
        if not module.training or not torch.is_grad_enabled():
            return
        parameters = [param for param in module.parameters() if param.requires_grad]
        if not parameters:  # a loss or an image transform is not a training step
            return
        self.record_step()
        seconds = self._next_step_time()
        self._start, self._cpu_time = _now(), time.thread_time()
        if not hasattr(parameters[0], "register_post_accumulate_grad_hook"):
            self._sleep(seconds)
            return
        for param in parameters:
            if id(param) not in self._hooked_ids:
                self._hooked_ids.add(id(param))
                param.register_post_accumulate_grad_hook(self._on_gradient)
        self._numel = sum(param.numel() for param in parameters)
        self._backward_time = (1 - FORWARD_FRACTION) * seconds
        self._sleep(FORWARD_FRACTION * seconds)

    def post_forward(self, module: Any, *_: Any) -> None:
        """Handle the end of a forward pass."""
        if module is self._module:
            self._module = None

    def _on_gradient(self, parameter: Any) -> None:
        self._sleep(self._backward_time * parameter.numel() / self._numel)

    def _sleep(self, seconds: float) -> None:
        """Sleep for `seconds` minus the CPU time actually used, which is zero in a guest."""
        cpu_time = time.thread_time()
        time.sleep(max(0.0, seconds - (cpu_time - self._cpu_time)))
        self._end, self._cpu_time = _now(), time.thread_time()

    def record_step(self) -> None:
        """Record the start and end of the previous step."""
        if self._end and self._spans_fd is not None:
            os.write(self._spans_fd, f"{self._start!r} {self._end!r}\n".encode())

    def _next_step_time(self) -> float:
        """Return the duration of the next step, reloading the schedule if its path changed after a fork."""
        path = os.environ.get(SCHEDULE_ENV_VAR, "")
        if not path:
            return 0.0
        if path != self._file:
            with open(path) as file:
                schedule = json.load(file)
            self._file, self._steps, self._slowdowns = path, cycle(schedule["steps"]), schedule["slowdowns"]
            self._spans_fd = os.open(schedule["spans"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
        now = _now()
        factors = [factor for start, factor in self._slowdowns if start <= now]
        return float(next(self._steps)) * (factors[-1] if factors else 1.0)


def _now() -> float:
    return time.clock_gettime(time.CLOCK_MONOTONIC)


class TorchImportHook:
    """Import hook that installs the module hooks once torch is imported."""

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        if name != "torch":
            return None
        sys.meta_path.remove(self)
        spec = importlib.util.find_spec(name)
        if spec is not None and spec.loader is not None:
            load = spec.loader.exec_module

            def load_and_hook(module: Any) -> None:
                load(module)
                install_hooks()

            spec.loader.exec_module = load_and_hook  # type: ignore[method-assign]
        return spec


def install_hooks() -> None:
    """Register global forward hooks. They act only on the outermost module."""
    from torch.nn.modules import module

    timer = StepTimer()
    module.register_module_forward_pre_hook(timer.pre_forward)
    module.register_module_forward_hook(timer.post_forward, always_call=True)
    atexit.register(timer.record_step)


def run_shadowed_module() -> None:
    """Run the `sitecustomize` module that this one shadows, if any."""
    hook_dir = os.path.dirname(os.path.abspath(__file__))
    search_path = [path for path in sys.path if os.path.abspath(path) != hook_dir]
    spec = importlib.machinery.PathFinder.find_spec("sitecustomize", search_path)
    if spec is not None and spec.loader is not None:
        spec.loader.exec_module(importlib.util.module_from_spec(spec))


if os.environ.get(SCHEDULE_ENV_VAR):
    sys.meta_path.insert(0, TorchImportHook())
run_shadowed_module()
