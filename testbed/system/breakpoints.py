"""What `breakpoint()` and `pdb.set_trace()` do in the processes that run user code, none of which has a terminal."""

import io
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NoReturn


class BreakpointError(Exception):
    """User code reached a breakpoint, but no prompt is available."""


class DebuggerQuit(KeyboardInterrupt):
    """The user quit the debugger, which ends the command as Ctrl-C does."""


def set_breakpoint_hook(hook: Callable[..., object]) -> None:
    """Make `breakpoint()` and, if it is imported, `pdb.set_trace()` call `hook`. PYTHONBREAKPOINT=0 is respected."""
    if os.environ.get("PYTHONBREAKPOINT") != "0":
        sys.breakpointhook = hook
    if "pdb" in sys.modules:
        vars(sys.modules["pdb"])["set_trace"] = hook


def reject_breakpoints() -> None:
    """Make breakpoints in this process raise an error that names the command with a prompt."""
    set_breakpoint_hook(_reject)
    sys.stdin = _NoInput()  # for a debugger that is imported later


@contextmanager
def skip_breakpoints() -> Iterator[None]:
    """Ignore breakpoints in a check that precedes the runs."""
    import pdb

    hook = sys.breakpointhook
    set_trace = pdb.set_trace
    set_breakpoint_hook(lambda *args, **kwargs: None)
    try:
        yield
    finally:
        sys.breakpointhook = hook
        pdb.set_trace = set_trace


def _reject(*args: object, **kwargs: object) -> NoReturn:
    raise BreakpointError("breakpoint() has a prompt only on the sim engine; use testbed run --engine sim")


class _NoInput(io.StringIO):
    def readline(self, size: int | None = -1) -> NoReturn:
        _reject()
