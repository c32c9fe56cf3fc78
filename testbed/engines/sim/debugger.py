"""`pdb` for simulated runs. It runs in the run's process, and the command's process relays its input and output.

The command serves one run at a time, so parallel runs never share the prompt.
"""

import io
import os
import pdb
import sys
from contextlib import redirect_stderr, redirect_stdout, suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection
from types import FrameType
from typing import Any

from testbed.record.output import Origin, OutputLog, format_last_output, read_output
from testbed.system.breakpoints import BreakpointError, DebuggerQuit
from testbed.usercode.tracebacks import find_user_cause, is_user_file


@dataclass(frozen=True)
class Prompt:
    """Text from a debugger, and what it does next: `read` a line, `resume` the run or `quit` the command."""

    text: str
    action: str = "read"


def relay(prompt: Prompt, answers: Connection) -> None:
    """Show a debugger's text, and send it the user's line, or None if there is no input.

    Raises:
        DebuggerQuit: If the user quits the debugger.
    """
    text, newline, last_line = prompt.text.rpartition("\n")
    print(text, end=newline, flush=True)
    if prompt.action == "quit":
        raise DebuggerQuit("the debugger was closed")
    if prompt.action != "read":
        return
    is_terminal = sys.stdin is not None and sys.stdin.isatty()
    if is_terminal:
        with suppress(ImportError):
            import readline  # noqa: F401  # gives `input` line editing and a history
    try:
        answers.send(input(last_line) + "\n")
    except EOFError, OSError, RuntimeError:  # also a notebook that runs unattended
        print(flush=True)
        answers.send("" if is_terminal else None)


class _Channel(io.StringIO):
    """A debugger's input and output. Output is held until it needs input."""

    def __init__(self, pipe: Connection, answers: Connection) -> None:
        super().__init__()
        self._pipe, self._answers = pipe, answers

    def send(self, action: str) -> None:
        self._pipe.send(Prompt(self.getvalue(), action))
        self.seek(0)
        self.truncate()

    def readline(self, size: int | None = -1) -> str:  # type: ignore[override]
        self.send("read")
        if (line := self._answers.recv()) is None:
            self.send("resume")
            raise BreakpointError(
                "breakpoint() has no input; use testbed run --engine sim in a terminal, not a cluster"
            )
        return str(line)


class Debugger(pdb.Pdb):
    """The debugger of one run, whose name is `title`."""

    def __init__(self, title: str, log: OutputLog, pipe: Connection, answers: Connection) -> None:
        self._channel = _Channel(pipe, answers)
        super().__init__(stdin=self._channel, stdout=self._channel, nosigint=True, readrc=False)
        self._title, self._log, self._pid = title, log, os.getpid()
        self._last_shown = ""

    def stop_at_caller(self, *args: object, **kwargs: object) -> None:
        """Stand in for `breakpoint()`."""
        if os.getpid() != self._pid:
            raise BreakpointError("in a compute process")  # the run's own process repeats the job
        self._introduce(self._log.locate(), "breakpoint")
        self._log.echo = self._channel.write
        self.set_trace(sys._getframe(1))

    def inspect_error(self, error: BaseException, origin: Origin) -> None:
        """Open a prompt in the user's innermost frame of an exception."""
        error = find_user_cause(error)
        self._introduce(origin, type(error).__name__)
        self.reset()
        with suppress(BreakpointError):
            self.interaction(None, error.__traceback__)
            self._channel.send("resume")

    def get_stack(self, f: FrameType | None, t: Any) -> tuple[list[tuple[FrameType, int]], int]:
        """Return the stack from the user's outermost frame, and the index of the current frame."""
        stack, index = super().get_stack(f, t)
        positions = [position for position, (frame, _) in enumerate(stack) if is_user_file(frame.f_code.co_filename)]
        if f is None:  # after an exception
            index = max(positions, default=index)
        start = min(index, *positions) if positions else 0
        return stack[start:], index - start

    def set_continue(self) -> None:
        super().set_continue()
        self._log.echo = None
        self._channel.send("resume")

    def do_quit(self, arg: str) -> bool:
        """q(uit)

        End the command. Finished runs are kept.
        """
        self._channel.send("quit")
        self._channel.readline()  # waits until the command kills this process
        return True

    do_q = do_exit = do_EOF = do_quit

    def do_interact(self, arg: str) -> None:
        """Interact

        Start an interpreter with the variables of the current frame. Ctrl-D ends it.
        """
        stdin = sys.stdin
        sys.stdin = self._channel
        try:
            with redirect_stdout(self._channel), redirect_stderr(self._channel):
                super().do_interact(arg)
        finally:
            sys.stdin = stdin

    def _introduce(self, origin: Origin, event: str) -> None:
        self._log.flush()
        output = format_last_output(read_output(self._log.path))
        if output != self._last_shown:
            self.message(output)
        self._last_shown = output
        self.message(f"{self._title}: {event} on {origin.node} at {origin.time:.4f} s")
