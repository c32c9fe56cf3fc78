"""The processes that confine a task.

The first creates the namespaces. Its child has PID 1 in them and builds the view of the file system, and the third
process executes the task. When PID 1 ends, the kernel kills every process that the task started.
"""

import errno
import os
import pickle
import shutil
import signal
import socket
import sys
import tempfile
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial, wraps
from pathlib import Path
from typing import Any, NoReturn

from testbed.usercode.confinement import linux
from testbed.usercode.confinement.context import PROCESS
from testbed.usercode.confinement.filesystem import View, enter_view
from testbed.usercode.confinement.messages import Setup, ask
from testbed.usercode.confinement.ownership import find_foreign_paths

_SIGNALS = {signal.SIGTERM, signal.SIGCHLD}
_UNSUPPORTED = (errno.EPERM, errno.EACCES, errno.EINVAL, errno.ENODEV, errno.ENOSYS)
"""Errors with which a kernel or its security policy refuses a mount."""
_WRITTEN_ARGUMENTS = {
    "open": (0,), "sqlite3.connect": (0,), "shutil.rmtree": (0,), "os.mkdir": (0,), "os.remove": (0,), "os.rmdir": (0,),
    "os.truncate": (0,), "os.chmod": (0,), "os.utime": (0,), "os.rename": (0, 1), "os.link": (0, 1), "os.symlink": (1,),
}  # fmt: skip
"""Positions of the paths that each audit event changes."""


def serve(descriptor: int, task: Callable[[], object] | None = None) -> NoReturn:
    """Execute a task in confinement, and exit. Without `task`, ask the parent for it over the channel `descriptor`."""
    code = 1
    try:
        channel = socket.socket(fileno=descriptor)
        channel.set_inheritable(False)
        _confine(partial(ask, channel))
        (task or pickle.loads(ask(channel, "pickle_task")))()
        code = 0
    except SystemExit as request:
        code = request.code if isinstance(request.code, int) else int(bool(request.code))
    except BaseException:
        traceback.print_exc()
    finally:
        with suppress(Exception):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)


def _confine(ask_parent: Callable[..., Any]) -> None:
    """Return in a confined descendant of this process."""
    linux.die_with_parent()
    setup: Setup = ask_parent("get_setup")
    view = None
    try:
        view = _enter_namespaces(setup)
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        _continue_in_child()
        linux.die_with_parent()
        os.setsid()  # otherwise, a signal to the process group would leave the namespace
        storage = enter_view(view, setup.scratch, [*setup.shared, *linux.list_sockets()])
        linux.drop_privileges()
    except OSError as error:
        ask_parent("refuse", error.strerror or str(error), view is None or error.errno in _UNSUPPORTED)
        raise SystemExit(1) from None
    ask_parent("start", view, fds=[storage])
    os.close(storage)
    _continue_in_child()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
    PROCESS.ask_parent = ask_parent
    sys.dont_write_bytecode = True
    vars(os).update(rename=_allow_moves(os.rename), replace=_allow_moves(os.replace))
    if view.has_user_namespace or view.read_only:
        _announce_writes(partial(ask_parent, "prepare_write"), setup)


def _enter_namespaces(setup: Setup) -> View:
    """Enter the namespaces, through a user namespace if necessary, and return the view to build in them."""
    usual = (os.path.expanduser("~"), tempfile.gettempdir(), "/var/tmp")
    view = View(False, {*setup.writable, *(Path(os.path.realpath(path)) for path in usual)})
    try:
        linux.enter_namespaces(setup.offline)
    except PermissionError:
        view.has_user_namespace = True
        view.prepared |= find_foreign_paths(setup.writable)  # owners are not visible afterwards
        linux.enter_user_namespace()
        linux.enter_namespaces(setup.offline)
    view.prepared |= {parent for path in view.prepared for parent in path.parents}
    return view


def _continue_in_child() -> None:
    """Fork and return in the child. The parent reaps orphans, kills the child on SIGTERM, and exits when it does."""
    child = os.fork()
    if child == 0:
        return
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == child:
            code = os.waitstatus_to_exitcode(status)
            os._exit(code if code >= 0 else 128 - code)
        if pid == 0 and signal.sigwait(_SIGNALS) == signal.SIGTERM:
            os.kill(child, signal.SIGKILL)


def _allow_moves(rename: Callable[..., None]) -> Callable[..., None]:
    """Make `rename` copy as `mv` does. An overlay renames neither existing directories nor into another overlay."""

    @wraps(rename)
    def move(src: Any, dst: Any, **options: Any) -> None:
        try:
            rename(src, dst, **options)
        except OSError as error:
            if error.errno != errno.EXDEV or options:
                raise
            if os.path.isdir(src) and not os.path.islink(src):
                shutil.copytree(src, dst, symlinks=True, dirs_exist_ok=True)
                shutil.rmtree(src)
            else:
                shutil.copy2(src, dst, follow_symlinks=False)
                os.unlink(src)

    return move


def _announce_writes(announce: Callable[[Path], None], setup: Setup) -> None:
    """Announce Python's writes, so that the parent can provide for those that this view would refuse."""

    @cache
    def announce_once(name: str) -> None:
        path = Path(os.path.realpath(name))
        if not any(map(path.is_relative_to, setup.shared)):
            announce(path)

    def audit(event: str, args: tuple[Any, ...]) -> None:
        if event == "open" and not args[2] & (os.O_WRONLY | os.O_RDWR):
            return
        for index in _WRITTEN_ARGUMENTS.get(event, ()):
            # The argument may be a descriptor, and a daemon may have closed the channel.
            with suppress(TypeError, ValueError, OSError):
                name = os.path.abspath(os.fsdecode(args[index]))
                announce_once(name if os.path.lexists(name) else os.path.dirname(name))

    sys.addaudithook(audit)


if __name__ == "__main__":
    serve(int(sys.argv[-1]))  # earlier arguments only name the task in a list of processes
