"""PyTorch's global state, which the nodes of a simulation must not share although they run in one process.

Each node has its own global random generators. Each of its tasks has its own `no_grad`, `inference_mode` and
`autocast`, as a thread would. A guest runs the same code, so that both engines give the same numbers.
"""

import asyncio
from collections.abc import Callable, Coroutine, Generator
from contextlib import ExitStack
from functools import partial
from typing import Any, ClassVar, cast

import torch

from testbed.workload.seeding import save_global_rngs, set_global_seed


class Isolation:
    """One node's share of that state."""

    active: ClassVar[Isolation | None] = None
    """The node whose code is running."""
    _owner: ClassVar[Isolation | None] = None
    """The node whose state the generators hold. It is saved only when another node needs them."""

    def __init__(self, seed: int) -> None:
        self._restore_rngs: Callable[[], None] = partial(set_global_seed, seed)
        asyncio.get_running_loop().set_task_factory(_create_task)

    def seed_after_wait(self, seed: int) -> None:
        """Discard the generators' state before a wait, which is faster than saving it."""
        self._restore_rngs = partial(set_global_seed, seed)
        Isolation._owner = None

    def call[T](self, function: Callable[..., T], /, *arguments: Any) -> T:
        """Call a function with this node's generators."""
        outer = Isolation.active
        self._activate()
        try:
            return function(*arguments)
        finally:
            Isolation.active = None
            if outer is not None:
                outer._activate()

    def _activate(self) -> None:
        Isolation.active = self
        if Isolation._owner is not self:
            if Isolation._owner is not None:
                Isolation._owner._restore_rngs = save_global_rngs()
            self._restore_rngs()
            Isolation._owner = self

    def wrap[T](self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Return a coroutine that runs another with this node's generators and with modes of its own."""
        return _Isolated(self, coroutine)


class _Isolated[T](Coroutine[Any, Any, T]):
    def __init__(self, isolation: Isolation, coroutine: Coroutine[Any, Any, T]) -> None:
        self._isolation, self._coroutine = isolation, coroutine
        self._suspended_modes = ExitStack()

    def send(self, value: Any = None) -> Any:
        return self._resume(self._coroutine.send, value)

    def throw(self, *error: Any) -> Any:
        return self._resume(self._coroutine.throw, *error)

    def close(self) -> None:
        self._resume(self._coroutine.close)

    def __await__(self) -> Generator[Any, None, T]:
        return cast(Generator[Any, None, T], self)

    __next__ = send

    def _resume(self, method: Callable[..., Any], *arguments: Any) -> Any:
        self._suspended_modes.close()
        try:
            return self._isolation.call(method, *arguments)
        finally:
            self._suspended_modes = suspend_modes()


def _create_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    """Isolate the tasks that a node's algorithm starts, with `node.spawn` or with asyncio."""
    frame = getattr(coroutine, "cr_frame", None)
    is_internal = frame is None or frame.f_globals.get("__name__", "").startswith("testbed.node.")
    if Isolation.active is not None and not is_internal:
        coroutine = Isolation.active.wrap(coroutine)
    return asyncio.Task(coroutine, loop=loop, **options)


def suspend_modes() -> ExitStack:
    """Switch to PyTorch's default modes, and return a stack that restores the present ones when it is closed."""
    stack = ExitStack()
    devices = [device for device in ("cpu", "cuda") if torch.is_autocast_enabled(device)]
    for device in devices:
        stack.callback(torch.set_autocast_dtype, device, torch.get_autocast_dtype(device))
        stack.callback(torch.set_autocast_enabled, device, True)
        torch.set_autocast_enabled(device, False)
    if devices:
        # Autocast keeps its copies of the weights until the outermost block ends. Another task's block must be that.
        for _ in range(torch.autocast_increment_nesting() - 1):
            torch.autocast_decrement_nesting()
            stack.callback(torch.autocast_increment_nesting)
        torch.autocast_decrement_nesting()
        torch.clear_autocast_cache()
    if torch.is_inference_mode_enabled():
        stack.enter_context(torch.inference_mode(mode=False))
    if not torch.is_grad_enabled():
        stack.enter_context(torch.enable_grad())
    return stack
