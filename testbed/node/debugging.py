"""Attribution of running code to a node, for its output and for the debugger."""

import asyncio
import inspect
import sys
import traceback
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from types import FrameType

from testbed.node.node import NodeImpl
from testbed.record.output import EVALUATION, SETUP, Origin

CURRENT_NODE: ContextVar[NodeImpl] = ContextVar("node")
"""The node whose role started the current task."""


class NodeLocator:
    """Finder of the origin of running code, in a process that simulates all nodes."""

    def __init__(self) -> None:
        self.clock: Callable[[], float] | None = None
        """The virtual clock, once the simulation has started."""

    def locate(self) -> Origin:
        """Return the current node and time."""
        # Message handlers run in no task of their node, so the stack takes precedence.
        frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
        if (node := _find_node(frames) or CURRENT_NODE.get(None)) is not None:
            self.clock = node.now
            return Origin(node.name, node.now())
        if self.clock is None and (loop := asyncio._get_running_loop()) is not None:
            self.clock = loop.time
        return SETUP if self.clock is None else Origin(EVALUATION, self.clock())

    def locate_error(self, error: BaseException) -> Origin:
        """Return the node that raised an exception, and the current time."""
        node = _find_node(frame for frame, _ in traceback.walk_tb(error.__traceback__))
        return self.locate() if node is None else Origin(node.name, node.now())


def _find_node(frames: Iterable[FrameType]) -> NodeImpl | None:
    """Return the first node that a frame holds as `self` or `node`."""
    for frame in frames:
        if frame.f_code.co_flags & inspect.CO_OPTIMIZED:  # a function, not a module or a debugger's command
            for name in ("self", "node"):
                if isinstance(value := frame.f_locals.get(name), NodeImpl):
                    return value
    return None
