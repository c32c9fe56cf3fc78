"""A copy of this process that waits to take the place of a new interpreter, and so saves its imports.

The copy is made before the process starts a thread or executes user code. It thus differs from a new interpreter only
in the modules that it has already imported.
"""

import fcntl
import logging
import os
import pickle
import signal
import socket
import sys
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from multiprocessing import util
from types import ModuleType
from typing import Any, NoReturn

from testbed.system.signals import SIGNALS, defer_signals
from testbed.usercode.confinement.context import PROCESS

MAX_DESCRIPTORS = 16
SEND_TIMEOUT = 60.0


@dataclass(frozen=True)
class _Standby:
    pid: int
    channel: socket.socket


_waiting: list[_Standby] = []


def fork_standby() -> None:
    """Fork the copy. It exits with this process if it is never used."""
    channel, theirs = socket.socketpair()
    sys.stdout.flush()
    sys.stderr.flush()
    with theirs, defer_signals():  # the copy inherits a blocked SIGINT
        pid = os.fork()
        if not pid:
            channel.close()
            _serve(theirs)
        _waiting.append(_Standby(pid, channel))


def has_standby() -> bool:
    """Return whether a copy is waiting."""
    return bool(_waiting)


@contextmanager
def use_standby() -> Iterator[None]:
    """Let the copy, if there is one, replace the first `python -c` that multiprocessing starts in the block."""
    spawn = util.spawnv_passfds
    if _waiting:
        util.spawnv_passfds = _replace_spawn(spawn)
    try:
        yield
    finally:
        util.spawnv_passfds = spawn


def _replace_spawn(spawn: Callable[..., int]) -> Callable[..., int]:
    def start(path: Any, args: Sequence[Any], passfds: Sequence[int]) -> int:
        if _waiting and args[-2] == "-c":
            standby = _waiting.pop()
            standby.channel.settimeout(SEND_TIMEOUT)
            with standby.channel, suppress(ConnectionError):  # the copy was killed
                socket.send_fds(standby.channel, [b"\0"], passfds)
                standby.channel.sendall(pickle.dumps((args[-1], list(passfds), dict(os.environ))))
                return standby.pid
        return spawn(path, args, passfds)

    return start


def _serve(channel: socket.socket) -> NoReturn:
    """Wait for a program, and execute it with the sender's descriptors and environment."""
    try:
        _reset_process()
        with channel, channel.makefile("rb") as stream:
            _, received, _, _ = socket.recv_fds(channel, 1, MAX_DESCRIPTORS)
            program, numbers, variables = pickle.load(stream)
        _renumber(received, numbers)
        os.environ.clear()
        os.environ.update(variables)
        exec(program, {"__name__": "__main__"})
    except EOFError, SystemExit:  # the parent has ended
        pass
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)  # the callers and the exit handlers belong to the parent


def _reset_process() -> None:
    """Undo what the command line has configured."""
    for signum in SIGNALS:
        if callable(signal.getsignal(signum)):
            signal.signal(signum, signal.default_int_handler if signum == signal.SIGINT else signal.SIG_DFL)
    logger = logging.getLogger("testbed")
    logger.handlers = []
    logger.propagate = True
    logger.setLevel(logging.NOTSET)
    sys.excepthook = sys.__excepthook__
    sys.modules["__main__"] = ModuleType("__main__")
    PROCESS.can_fork = False


def _renumber(descriptors: Sequence[int], numbers: Sequence[int]) -> None:
    """Give each descriptor its new number. The old and the new numbers may overlap."""
    copies = [fcntl.fcntl(descriptor, fcntl.F_DUPFD, max(numbers) + 1) for descriptor in descriptors]
    for descriptor in descriptors:
        os.close(descriptor)
    for copy, number in zip(copies, numbers, strict=True):
        os.dup2(copy, number)
        os.close(copy)
