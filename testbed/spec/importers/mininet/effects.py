"""Replacements for a script's commands and waiting, and protection for machines that cannot confine it.

They patch the standard library for good, so only the child process of `script.py` may install them.
"""

import builtins
import gc
import io
import multiprocessing.context
import os
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any, Self

from testbed.usercode.confinement.context import is_confined

UNUSED_PID = 2**22 + 1
"""A process ID above Linux's maximum."""
REDIRECTED_DIR = "redirected"
"""Subdirectory of the scratch directory that stands for the root directory."""
_FILE_OPERATIONS = {
    os: "remove unlink rmdir mkdir mkfifo rename replace link symlink chmod chown truncate utime",
    shutil: "rmtree move copy copy2 copyfile copytree",
}
_NETWORK_EVENTS = (
    "socket.connect",
    "socket.sendto",
    "socket.sendmsg",
    "socket.getaddrinfo",
    "socket.gethostbyname",
    "socket.bind",
)


def do_nothing(*_: Any, **__: Any) -> None:
    """Accept any arguments."""


class FinishedProcess:
    """Stand-in for `subprocess.Popen` that has succeeded without any output."""

    pid = UNUSED_PID
    returncode = 0
    __exit__ = do_nothing

    def __init__(self, args: Any, on_wait: Callable[[], None] = do_nothing, **options: Any) -> None:
        self._on_wait = on_wait
        is_text = any(options.get(key) for key in ("text", "universal_newlines", "encoding", "errors"))
        self.args = args
        self.stdin, self.stdout, self.stderr = (io.StringIO() if is_text else io.BytesIO() for _ in range(3))

    def __class_getitem__(cls, _: Any) -> type:
        return cls

    def __enter__(self) -> Self:
        return self

    def kill(self, *_: Any) -> None:
        """End the process, so that waiting for it takes no time."""
        self._on_wait = do_nothing

    terminate = send_signal = kill

    def wait(self, timeout: float | None = None) -> int:
        """Return the exit code."""
        self._on_wait()
        return self.returncode

    poll = wait

    def communicate(self, *_: Any, **__: Any) -> tuple[Any, Any]:
        """Return the empty outputs."""
        self._on_wait()
        return self.stdout.read(), self.stderr.read()


def replace_processes(record: Callable[[str], Callable[[], None]]) -> None:
    """Pass commands to `record` instead of running them, and let the script's check for root succeed.

    `record` returns the function to call if the script waits for the command.
    """

    class RecordedProcess(FinishedProcess):
        def __init__(self, args: Any, *_: Any, **options: Any) -> None:
            super().__init__(args, **options)
            if isinstance(args, list | tuple):
                args = args[0] if options.get("shell") else shlex.join(map(str, args))
            self._on_wait = record(str(args))

    replace_everywhere(subprocess.Popen, RecordedProcess)
    vars(subprocess)["Popen"] = RecordedProcess
    vars(os).update(system=lambda command: RecordedProcess(command).wait(), killpg=do_nothing)
    vars(os)["kill"] = _spare_pools(os.kill, do_nothing)
    vars(os).update(getuid=lambda: 0, geteuid=lambda: 0)


def is_pool(frame: FrameType) -> bool:
    """Return whether a frame belongs to a library that manages worker processes."""
    return str(frame.f_globals.get("__name__")).startswith(("multiprocessing.", "concurrent.", "joblib.", "loky."))


def _spare_pools(original: Callable[..., None], replacement: Callable[..., None]) -> Callable[..., None]:
    """Return a replacement that does not apply to process pools, which really wait for their workers and stop them."""

    def call(*args: Any) -> None:
        function = original if is_pool(sys._getframe(1)) else replacement
        function(*args)

    return call


def fork_workers() -> None:
    """Keep process pools from starting new interpreters, which would lack the stand-in for Mininet."""
    contexts = vars(multiprocessing.context)["_concrete_contexts"]
    contexts.update(spawn=contexts["fork"], forkserver=contexts["fork"])
    vars(multiprocessing.context)["_default_context"]._default_context = contexts["fork"]
    os.environ["JOBLIB_MULTIPROCESSING"] = "0"


def replace_everywhere(original: Any, replacement: Any) -> None:
    """Replace an object in all modules of Mininet, which import each other's names."""
    for name, module in list(sys.modules.items()):
        if name.startswith("mininet."):
            vars(module).update({key: replacement for key, value in vars(module).items() if value is original})


def protect_files(scratch: str) -> None:
    """Redirect written files to their own paths below `scratch`, skip other changes, and refuse connections.

    In a confined process, only changes that fail are redirected or skipped. They may depend on a command that was not
    run, such as `mkdir`, or on being root.
    """
    real_open = builtins.open
    real_mkdir = os.mkdir
    tempfile.tempdir = scratch

    def is_protected(file: Any) -> bool:
        if isinstance(file, int):
            return False
        return not os.path.abspath(os.fsdecode(file)).startswith((scratch, os.devnull))

    def open_file(file: Any, mode: str = "r", *args: Any, **options: Any) -> Any:
        if not is_protected(file):
            return real_open(file, mode, *args, **options)
        copy = os.path.join(scratch, REDIRECTED_DIR) + os.path.realpath(os.fsdecode(file))
        if os.path.isfile(copy):
            return real_open(copy, mode, *args, **options)
        if not set(mode) & set("wax+"):
            return real_open(file, mode, *args, **options)
        if is_confined():
            with suppress(OSError):
                return real_open(file, mode, *args, **options)
        os.makedirs(os.path.dirname(copy), exist_ok=True)
        if "r" in mode:
            with real_open(file, "rb") as source, real_open(copy, "wb") as target:
                shutil.copyfileobj(source, target)
        return real_open(copy, mode, *args, **options)

    def restrict(operation: Callable[..., Any]) -> Callable[..., Any]:
        def apply(*args: Any, **options: Any) -> Any:
            paths = [value for value in (*args, *options.values()) if isinstance(value, str | bytes | os.PathLike)]
            if not any(map(is_protected, paths)):
                return operation(*args, **options)
            if is_confined():
                with suppress(OSError):
                    if operation is real_mkdir:
                        _create_parent(paths[0])
                    return operation(*args, **options)
            return None

        return apply

    def refuse_write(event: str, args: tuple[Any, ...]) -> None:
        if event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR) and is_protected(args[0]):
            raise PermissionError("files are not changed while a script is read")

    vars(builtins)["open"] = vars(io)["open"] = open_file
    for module, names in _FILE_OPERATIONS.items():
        for name in names.split():
            setattr(module, name, restrict(getattr(module, name)))
    if not is_confined():
        sys.addaudithook(refuse_write)
    _refuse_network()


def _create_parent(path: Any) -> None:
    """Create a path's directory. `Path.mkdir` does that only after an error, which `protect_files` hides."""
    parent = os.path.dirname(os.path.abspath(path))
    if not os.path.exists(parent):
        os.makedirs(parent)


def _refuse_network() -> None:
    """Refuse connections and servers at once, with a clear message, instead of letting a script wait for them."""

    def audit(event: str, args: tuple[Any, ...]) -> None:
        if event not in _NETWORK_EVENTS:
            return
        is_local = getattr(args[0], "family", None) == socket.AF_UNIX
        if not (is_local and is_confined()):
            raise PermissionError("the network is not available while a script is read")

    sys.addaudithook(audit)


def flush_files() -> None:
    """Flush the files that the script has left open."""
    for item in gc.get_objects():
        if type(item) in (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom):
            with suppress(OSError, ValueError, RuntimeError):
                item.flush()


class Clock:
    """Clock that `time.sleep` advances without waiting."""

    def __init__(self) -> None:
        self.slept = 0.0

    def install(self, on_sleep: Callable[[float], None]) -> None:
        """Replace the functions of the `time` module."""

        def sleep(seconds: float) -> None:
            self.slept += float(seconds)
            on_sleep(float(seconds))

        replace_everywhere(time.sleep, do_nothing)
        vars(time)["sleep"] = _spare_pools(time.sleep, sleep)
        for name in ("time", "monotonic", "perf_counter"):
            setattr(time, name, self._shift(getattr(time, name)))

    def _shift(self, read: Callable[[], float]) -> Callable[[], float]:
        return lambda: read() + self.slept
