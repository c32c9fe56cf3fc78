"""The child process in which a workload's code is called outside a run. It executes `workload_server.py`.

It is an ordinary interpreter with the hash seed of the runs. It lasts as long as its parent, so that PyTorch is
imported once and a model's factory sees the globals that the loader has set.
"""

import atexit
import getpass
import logging
import os
import pickle
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from testbed.usercode.confinement.execution import INTERRUPT_TIMEOUT
from testbed.usercode.confinement.messages import pack_outcome, unpack_outcome
from testbed.usercode.errors import UserCodeError

EXIT_INTERRUPTED = 130
POLL_INTERVAL = 0.2
REQUEST_TIMEOUT = 60.0
_PROGRAM = """
import runpy, signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
sys.path[:] = sys.argv[2:]
runpy.run_module("testbed.usercode.workload_server", run_name="__main__", alter_sys=True)
"""


@dataclass(frozen=True)
class Call:
    """A function, and the state of the parent that it would see if it ran there."""

    function: Callable[[], Any]
    cwd: str
    environment: dict[str, str]
    search_path: list[str]
    arguments: list[str]


class WorkloadProcess:
    """The parent's side. The child calls the public methods other than `call` and `stop`."""

    def __init__(self) -> None:
        self.channel, theirs = socket.socketpair()
        with theirs:
            command = [sys.executable, "-P", "-c", _PROGRAM, str(theirs.fileno()), *map(str, sys.path)]
            self.process = subprocess.Popen(command, env=_build_environment(), pass_fds=[theirs.fileno()])
        self._function: Callable[[], Any] = int
        self._outcome = b""

    def call(self, name: str, function: Callable[[], Any], timeout: float) -> bytes:
        """Answer the child's requests until it has called a function, and return the packed outcome."""
        self._function = function
        self._outcome = b""
        deadline = time.monotonic() + timeout
        with suppress(ConnectionError):  # the loop reports it
            self.channel.sendall(b"!")
        with selectors.PollSelector() as selector:
            selector.register(self.channel, selectors.EVENT_READ)
            while not self._outcome:
                if time.monotonic() > deadline:
                    raise UserCodeError(f"{name}: timed out after {timeout:g} s; run its file with python")
                if (code := self.process.poll()) == EXIT_INTERRUPTED:
                    raise KeyboardInterrupt
                if code is not None:
                    raise UserCodeError(f"{name}: {_describe_exit(code)}")
                if selector.select(POLL_INTERVAL):
                    self._answer()
        return self._outcome

    def _answer(self) -> None:
        with suppress(OSError, EOFError, pickle.UnpicklingError):  # the sender was killed
            _, descriptors, _, _ = socket.recv_fds(self.channel, 1, 1)
            if not descriptors:  # the child is exiting
                time.sleep(POLL_INTERVAL)
                return
            with socket.socket(fileno=descriptors[0]) as connection, connection.makefile("rb") as stream:
                connection.settimeout(REQUEST_TIMEOUT)
                method, args = pickle.load(stream)
                connection.sendall(pack_outcome(partial(getattr(self, method), *args)))

    def stop(self) -> None:
        """End the child. It first has some time to clean up, for example to delete an incomplete download."""
        self.channel.close()
        try:
            if not self._outcome:
                self.process.send_signal(signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(INTERRUPT_TIMEOUT)
        finally:
            self.process.kill()
            self.process.wait()

    def get_call(self) -> Call:
        """Return what the child is to do."""
        return Call(self._function, os.getcwd(), _build_environment(), list(map(str, sys.path)), sys.argv)

    def write(self, stream: str, text: str) -> None:
        """Write to `sys.stdout` or `sys.stderr`, which have no descriptor in a notebook."""
        print(text, end="", file=getattr(sys, stream), flush=True)

    def is_terminal(self, stream: str) -> bool:
        """Return whether a standard stream is a terminal."""
        return bool(getattr(getattr(sys, stream), "isatty", bool)())

    def read_line(self, size: int) -> str:
        """Read at most `size` characters of standard input."""
        return sys.stdin.readline(size)

    def prompt(self, text: str, is_secret: bool) -> str:
        """Ask the user. A notebook has its own versions of these functions."""
        return getpass.getpass(text) if is_secret else input(text)

    def log(self, record: logging.LogRecord) -> None:
        """Handle a record of the child's log."""
        logger = logging.getLogger(record.name)
        if logger.isEnabledFor(record.levelno):
            logger.handle(record)

    def confirm(self) -> None:
        """Show by answering that the call has not been interrupted."""

    def finish(self, outcome: bytes) -> None:
        """Store the function's result."""
        self._outcome = outcome


def _build_environment() -> dict[str, str]:
    return {**os.environ, "PYTHONHASHSEED": "0"}


def _describe_exit(code: int) -> str:
    hint = "run its file with python to find the cause"
    if code >= 0:
        return f"ended Python with exit code {code}; {hint}"
    if code == -signal.SIGKILL:
        hint = "check that there is enough memory"
    names = {int(number): number.name for number in signal.Signals}
    return f"its process was ended by the signal {names.get(-code, -code)}; {hint}"


class _State:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.child: WorkloadProcess | None = None
        self.ask_parent: Callable[..., Any] | None = None
        """Function that calls a method of `WorkloadProcess` by name; None unless this process is the child."""

    def forget_child(self) -> None:
        """Leave the child to the process from which this one was forked."""
        if self.child is not None:
            self.child.channel.close()
            self.child.process.returncode = 0
        self.child = None
        self.lock = threading.RLock()


STATE = _State()
os.register_at_fork(after_in_child=STATE.forget_child)


def call_in_child(name: str, function: Callable[[], Any], timeout: float) -> Any:
    """Call a picklable function in the child, and pass on its result, exception, output and prompts.

    Raises:
        UserCodeError: If the child ends or times out. The message starts with `name`.
    """
    with STATE.lock:
        if STATE.child is not None and STATE.child.process.poll() is not None:
            stop_child()
        if STATE.child is None:
            STATE.child = WorkloadProcess()
        try:
            outcome = STATE.child.call(name, function, timeout)
        except BaseException:
            stop_child()
            raise
    return unpack_outcome(outcome)


@atexit.register
def stop_child() -> None:
    """End the child, if there is one. The next call starts another."""
    child = STATE.child
    STATE.child = None
    if child is not None:
        child.stop()


def raise_if_interrupted() -> None:
    """Raise `KeyboardInterrupt` if the parent has been interrupted. A bare `except` may have caught the first one."""
    if STATE.ask_parent is not None:
        try:
            STATE.ask_parent("confirm")
        except OSError, EOFError:
            raise KeyboardInterrupt from None
