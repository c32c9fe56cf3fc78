"""Replacements for the side effects of a script's main block: processes, changes to files, and waiting.

They patch the standard library for good, so only the child process of `script.py` may install them. They prevent
accidents, such as a script that overwrites its earlier measurements; they are not a sandbox.
"""

from __future__ import annotations

import builtins
import io
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any, Self

UNUSED_PID = 2**22 + 1
"""A process ID above Linux's maximum."""
_FILE_OPERATIONS = {
    os: "remove unlink rmdir mkdir mkfifo rename replace link symlink chmod chown truncate utime",
    shutil: "rmtree move copy copy2 copyfile copytree",
}
_NETWORK_EVENTS = ("socket.connect", "socket.sendto", "socket.sendmsg", "socket.getaddrinfo", "socket.gethostbyname")


def do_nothing(*_: Any, **__: Any) -> None:
    """Accept any arguments."""


class FinishedProcess:
    """Stand-in for `subprocess.Popen` that has succeeded without any output."""

    pid = UNUSED_PID
    returncode = 0
    kill = terminate = send_signal = __exit__ = do_nothing

    def __init__(self, args: Any, **options: Any) -> None:
        is_text = any(options.get(key) for key in ("text", "universal_newlines", "encoding", "errors"))
        self.args = args
        self.stdin, self.stdout, self.stderr = (io.StringIO() if is_text else io.BytesIO() for _ in range(3))

    def __class_getitem__(cls, _: Any) -> type:
        return cls

    def __enter__(self) -> Self:
        return self

    def wait(self, timeout: float | None = None) -> int:
        """Return the exit code."""
        return self.returncode

    poll = wait

    def communicate(self, *_: Any, **__: Any) -> tuple[Any, Any]:
        """Return the empty outputs."""
        return self.stdout.read(), self.stderr.read()


def replace_processes(record: Callable[[str], None]) -> None:
    """Pass commands to `record` instead of running them, and let the script's check for root succeed."""

    class RecordedProcess(FinishedProcess):
        def __init__(self, args: Any, *_: Any, **options: Any) -> None:
            super().__init__(args, **options)
            if isinstance(args, list | tuple):
                args = args[0] if options.get("shell") else shlex.join(map(str, args))
            record(str(args))

    replace_everywhere(subprocess.Popen, RecordedProcess)
    vars(subprocess)["Popen"] = RecordedProcess
    vars(os).update(system=lambda command: RecordedProcess(command).wait(), kill=do_nothing, killpg=do_nothing)
    vars(os).update(getuid=lambda: 0, geteuid=lambda: 0)


def replace_everywhere(original: Any, replacement: Any) -> None:
    """Replace an object in all modules of Mininet, which import each other's names."""
    for name, module in list(sys.modules.items()):
        if name.startswith("mininet."):
            vars(module).update({key: replacement for key, value in vars(module).items() if value is original})


def protect_files(scratch: str) -> None:
    """Redirect written files to the directory `scratch`, skip other changes to files, and refuse connections."""
    real_open = builtins.open
    copies: dict[str, str] = {}
    tempfile.tempdir = scratch

    def is_protected(file: Any) -> bool:
        if isinstance(file, int):
            return False
        return not os.path.abspath(os.fsdecode(file)).startswith((scratch, os.devnull))

    def open_copy(file: Any, mode: str = "r", *args: Any, **options: Any) -> Any:
        if is_protected(file):
            path = os.path.abspath(os.fsdecode(file))
            if set(mode) & set("wax+") and path not in copies:
                copies[path] = os.path.join(scratch, str(len(copies)))
                if "r" in mode:
                    with real_open(path, "rb") as source, real_open(copies[path], "wb") as copy:
                        shutil.copyfileobj(source, copy)
            file = copies.get(path, file)
        return real_open(file, mode, *args, **options)

    def restrict(operation: Callable[..., Any]) -> Callable[..., Any]:
        def apply(*args: Any, **options: Any) -> Any:
            paths = [value for value in (*args, *options.values()) if isinstance(value, str | bytes | os.PathLike)]
            return None if any(map(is_protected, paths)) else operation(*args, **options)

        return apply

    def audit(event: str, args: tuple[Any, ...]) -> None:
        if event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR) and is_protected(args[0]):
            raise PermissionError("files are not changed while a script is read")
        if event in (*_NETWORK_EVENTS, "socket.bind"):
            raise PermissionError("the network is not available while a script is read")

    vars(builtins)["open"] = vars(io)["open"] = open_copy
    for module, names in _FILE_OPERATIONS.items():
        for name in names.split():
            setattr(module, name, restrict(getattr(module, name)))
    sys.addaudithook(audit)


class Clock:
    """Clock that `time.sleep` advances without waiting."""

    def __init__(self) -> None:
        self.slept = 0.0

    def install(self, on_sleep: Callable[[], None]) -> None:
        """Replace the functions of the `time` module."""

        def sleep(seconds: float) -> None:
            self.slept += float(seconds)
            on_sleep()

        replace_everywhere(time.sleep, do_nothing)
        vars(time)["sleep"] = sleep
        for name in ("time", "monotonic", "perf_counter"):
            setattr(time, name, self._shift(getattr(time, name)))

    def _shift(self, read: Callable[[], float]) -> Callable[[], float]:
        return lambda: read() + self.slept
