"""Let PyTorch's training steps take the virtual time that an experiment gives them. The program notices nothing.

Python imports a file of this name when it starts. In a guest, computing takes no time by itself. Here the outermost
module sleeps a third of a step before its forward pass, and the rest goes by as gradients become ready, larger
parameters taking longer. So DDP's messages overlap with the backward pass as on real machines.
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

FORWARD = 1 / 3
"""of a step: the backward pass takes about twice as long as the forward pass."""
PACE = "TESTBED_PACE"
"""The variable that names a file with this worker's speed: seconds of its steps, and when it is slower by how much."""


class Pace:
    """How long this process's training steps take."""

    def __init__(self) -> None:
        self._file = ""
        self._steps: Any = None
        self._slow: list[tuple[float, float]] = []
        self._module: Any = None
        self._backward = 0.0
        """seconds of the current step's backward pass."""
        self._size = 1
        self._hooked: set[int] = set()
        self._began = self._until = 0.0
        """When the current step began, and until when it has computed."""
        self._computed = 0.0
        """seconds for which this thread had really computed by then."""
        self._spans: int | None = None
        """where the times of steps are written; None if nobody reads them."""

    def enter(self, module: Any, _: Any) -> None:
        """Begin a step with the forward pass of the outermost module."""
        import torch

        if self._module is not None:
            return
        self._module = module
        if not module.training or not torch.is_grad_enabled():
            return
        parameters = [one for one in module.parameters() if one.requires_grad]
        if not parameters:  # a loss, or a transform of images: only training a model is a step
            return
        self.note()
        seconds = self._next()
        self._began, self._computed = _now(), time.thread_time()
        if not hasattr(parameters[0], "register_post_accumulate_grad_hook"):
            self._compute(seconds)
            return
        for one in parameters:
            if id(one) not in self._hooked:
                self._hooked.add(id(one))
                one.register_post_accumulate_grad_hook(self._spend)
        self._size = sum(one.numel() for one in parameters)
        self._backward = (1 - FORWARD) * seconds
        self._compute(FORWARD * seconds)

    def leave(self, module: Any, *_: Any) -> None:
        """Note the end of a forward pass."""
        if module is self._module:
            self._module = None

    def _spend(self, parameter: Any) -> None:
        self._compute(self._backward * parameter.numel() / self._size)

    def _compute(self, seconds: float) -> None:
        """Let time pass, less what this thread has really computed for. In a guest that takes no time."""
        computed = time.thread_time()
        time.sleep(max(0.0, seconds - (computed - self._computed)))
        self._until, self._computed = _now(), time.thread_time()

    def note(self) -> None:
        """Write down when the last step began and ended, which is known once the next one begins."""
        if self._until and self._spans is not None:
            os.write(self._spans, f"{self._began!r} {self._until!r}\n".encode())

    def _next(self) -> float:
        """Return the seconds of the next step. A process that is forked from another one has a file of its own."""
        path = os.environ.get(PACE, "")
        if not path:
            return 0.0
        if path != self._file:
            with open(path) as file:
                pace = json.load(file)
            self._file, self._steps, self._slow = path, cycle(pace["steps"]), pace["slow"]
            self._spans = os.open(pace["spans"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
        now = _now()
        factors = [factor for begin, factor in self._slow if begin <= now]
        return float(next(self._steps)) * (factors[-1] if factors else 1.0)


def _now() -> float:
    return time.clock_gettime(time.CLOCK_MONOTONIC)


class Finder:
    """Adds the hooks once torch is imported."""

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        if name != "torch":
            return None
        sys.meta_path.remove(self)
        found = importlib.util.find_spec(name)
        if found is not None and found.loader is not None:
            load = found.loader.exec_module

            def load_and_hook(module: Any) -> None:
                load(module)
                hook()

            found.loader.exec_module = load_and_hook  # type: ignore[method-assign]
        return found


def hook() -> None:
    """Add the hooks to all modules, of which `Pace` heeds the outermost."""
    from torch.nn.modules import module

    pace = Pace()
    module.register_module_forward_pre_hook(pace.enter)
    module.register_module_forward_hook(pace.leave, always_call=True)
    atexit.register(pace.note)


def run_next() -> None:
    """Run the file of the same name that this one hides, if there is one."""
    here = os.path.dirname(os.path.abspath(__file__))
    others = [folder for folder in sys.path if os.path.abspath(folder) != here]
    found = importlib.machinery.PathFinder.find_spec("sitecustomize", others)
    if found is not None and found.loader is not None:
        found.loader.exec_module(importlib.util.module_from_spec(found))


if os.environ.get(PACE):
    sys.meta_path.insert(0, Finder())
run_next()
