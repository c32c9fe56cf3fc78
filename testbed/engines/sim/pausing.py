"""Suspension of simulated nodes, which share one event loop.

A node's tasks inherit a context that holds its `Gate`. While the gate is closed, the loop defers their callbacks.
"""

from collections.abc import Callable
from contextvars import Context, ContextVar, copy_context
from typing import Any

from testbed.engines.sim.loop import Callback, SimLoop

_GATE: ContextVar[Gate] = ContextVar("gate")


class Gate:
    """Switch that suspends everything that runs in `context`."""

    def __init__(self) -> None:
        self.deferred: list[Callback] | None = None
        """Callbacks that became ready during the pause, or None if the node is running."""
        self.context = copy_context()
        self.context.run(_GATE.set, self)


class PausableLoop(SimLoop):
    """Event loop for runs with pauses. Other runs avoid its cost per callback."""

    def pause(self, gate: Gate) -> None:
        gate.deferred = gate.deferred or []

    def resume(self, gate: Gate) -> None:
        self._ready.extend(gate.deferred or ())
        gate.deferred = None

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Callback:
        if context is None or (gate := context.get(_GATE)) is None or gate.deferred is None:
            return super().call_soon(callback, *args, context=context)
        gate.deferred.append(handle := Callback(context.run, callback, *args))
        return handle
