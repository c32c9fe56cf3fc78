"""The main module of the process that `workload_process.py` starts. Its streams and prompts are the parent's."""

import atexit
import builtins
import codecs
import getpass
import io
import logging.handlers
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from functools import partial
from types import SimpleNamespace
from typing import Any, NoReturn

from testbed.system.heap import skip_teardown
from testbed.usercode.confinement.context import allow_fork
from testbed.usercode.confinement.messages import ask, pack_outcome
from testbed.usercode.loader import keep_torch_settings
from testbed.usercode.workload_process import EXIT_INTERRUPTED, STATE, Call

_STREAMS = ("stdin", "stdout", "stderr")
_MAX_CHARACTER_BYTES = 4


class _ParentStream(io.RawIOBase):
    """One of the parent's standard streams."""

    def __init__(self, name: str, ask_parent: Callable[..., Any]) -> None:
        self.name = name
        self._ask_parent = ask_parent
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._is_terminal: bool = ask_parent("is_terminal", name)

    def fileno(self) -> int:
        return _STREAMS.index(self.name)

    def isatty(self) -> bool:
        return self._is_terminal

    def readable(self) -> bool:
        return self.name == "stdin"

    def writable(self) -> bool:
        return not self.readable()

    def readinto(self, buffer: Any) -> int:
        line = self._ask_parent("read_line", max(1, len(buffer) // _MAX_CHARACTER_BYTES))
        data = line.encode(errors="surrogateescape")
        buffer[: len(data)] = data
        return len(data)

    def write(self, data: Any) -> int:
        try:
            self._ask_parent("write", self.name, self._decoder.decode(bytes(data)))
        except OSError, EOFError:  # the parent is waiting for this process to end
            return os.write(self.fileno(), data)
        return len(data)


@contextmanager
def _use_parent_streams(ask_parent: Callable[..., Any]) -> Iterator[None]:
    """Provide new streams, since an earlier call may have replaced or closed them."""

    def open_output(name: str) -> io.TextIOWrapper:
        buffer = io.BufferedWriter(_ParentStream(name, ask_parent))
        return io.TextIOWrapper(buffer, "utf-8", "backslashreplace", line_buffering=True)

    sys.stdin = io.TextIOWrapper(io.BufferedReader(_ParentStream("stdin", ask_parent)), "utf-8")
    with redirect_stdout(open_output("stdout")) as stdout, redirect_stderr(open_output("stderr")) as stderr:
        try:
            yield
        finally:
            for stream in (stdout, stderr, sys.stdout, sys.stderr):
                with suppress(AttributeError, ValueError):
                    stream.flush()


def _forward_prompts(ask_parent: Callable[..., Any]) -> None:
    read_locally = input

    def read_line(prompt: object = "") -> Any:
        if getattr(sys.stdin, "name", "") != "stdin":  # it has been redirected
            return read_locally(prompt)
        sys.stdout.flush()
        return ask_parent("prompt", str(prompt), False)

    def read_secret(prompt: str = "Password: ", *args: Any, **options: Any) -> Any:
        return ask_parent("prompt", prompt, True)

    builtins.input = read_line
    getpass.getpass = read_secret


def _forward_log(ask_parent: Callable[..., Any]) -> None:
    queue: Any = SimpleNamespace(put_nowait=partial(ask_parent, "log"))
    logger = logging.getLogger("testbed")
    logger.addHandler(logging.handlers.QueueHandler(queue))
    logger.propagate = False
    logger.setLevel(logging.DEBUG)


def _adopt_state(call: Call, earlier_environment: Mapping[str, str]) -> None:
    """Follow the parent's changes since the last call. Variables that the user's code has set are kept."""
    os.chdir(call.cwd)
    sys.path[:] = call.search_path
    sys.argv[:] = call.arguments
    for name in earlier_environment.keys() - call.environment.keys():
        os.environ.pop(name, None)
    os.environ.update(call.environment.items() - earlier_environment.items())


def _interrupt(*args: object) -> NoReturn:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # both the terminal and the parent send it
    raise KeyboardInterrupt


def _exit_with_parent(pid: int) -> None:
    while os.getppid() == pid:
        time.sleep(1)
    os._exit(1)


def serve(channel: socket.socket) -> None:
    """Make the parent's calls until it closes the channel."""
    channel.set_inheritable(False)
    ask_parent = partial(ask, channel)
    STATE.ask_parent = ask_parent
    allow_fork()
    atexit.register(skip_teardown)
    threading.Thread(target=_exit_with_parent, args=(os.getppid(),), daemon=True).start()
    _forward_prompts(ask_parent)
    _forward_log(ask_parent)
    signal.signal(signal.SIGTERM, _interrupt)
    os.register_at_fork(after_in_child=partial(signal.signal, signal.SIGTERM, signal.SIG_DFL))  # for Pool.terminate

    environment = dict(os.environ)
    while channel.recv(1):
        signal.signal(signal.SIGINT, _interrupt)
        call: Call = ask_parent("get_call")
        _adopt_state(call, environment)
        environment = call.environment
        with _use_parent_streams(ask_parent), keep_torch_settings():
            outcome = pack_outcome(call.function)
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        ask_parent("finish", outcome)


if __name__ == "__main__":
    try:
        serve(socket.socket(fileno=int(sys.argv[1])))
    except KeyboardInterrupt, ConnectionError, EOFError:
        sys.exit(EXIT_INTERRUPTED)
