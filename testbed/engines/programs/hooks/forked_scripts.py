"""Let a launcher like `torchrun` start Python scripts without importing anything again.

A spare process is forked while only the large modules are there. When the launcher starts `python SCRIPT`, or another
program that is a script for this interpreter, that process forks the script's. It looks to the launcher like any child:
it has the same id, output, session and exit code.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any

PR_SET_CHILD_SUBREAPER = 36
LONGEST = 1 << 20
"""bytes of a command and its environment."""


def fork_scripts(run: Callable[[list[str]], None]) -> None:
    """From now on, fork what this process starts as `python SCRIPT`. `run` carries out a script and its arguments."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    for end in (ours, theirs):
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, LONGEST)
    # Who loses its parent comes to this process.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
    if os.fork() == 0:
        ours.close()
        _serve(theirs, run)
    theirs.close()
    execute: Any = subprocess.Popen._execute_child  # type: ignore[attr-defined]

    def start(
        self: Any, args: Any, executable: Any, preexec_fn: Any, close_fds: Any, pass_fds: Any, cwd: Any, env: Any,
        startupinfo: Any, creationflags: Any, shell: Any, p2cread: int, p2cwrite: int, c2pread: int, c2pwrite: int,
        errread: int, errwrite: int, *rest: Any,
    ) -> None:  # fmt: skip
        variables = dict(os.environ if env is None else env)
        script = None if shell or preexec_fn or pass_fds or p2cread != -1 else script_of(args, variables)
        if script is None:
            execute(
                self, args, executable, preexec_fn, close_fds, pass_fds, cwd, env, startupinfo, creationflags, shell,
                p2cread, p2cwrite, c2pread, c2pwrite, errread, errwrite, *rest,
            )  # fmt: skip
            return
        order = {
            "command": script,
            "folder": cwd or os.getcwd(),
            "environment": variables,
        }
        output = [1 if c2pwrite == -1 else c2pwrite, 2 if errwrite == -1 else errwrite]
        socket.send_fds(ours, [json.dumps(order).encode()], output)
        self.pid = int(ours.recv(100))
        self._child_created = True
        for end in {c2pwrite, errwrite} - {-1}:
            os.close(end)

    subprocess.Popen._execute_child = start  # type: ignore[attr-defined]


def script_of(args: Any, variables: Mapping[str, str]) -> list[str] | None:
    """Return the script and its arguments if a command is one for this interpreter; else None."""
    words = [os.fsdecode(word) for word in args] if isinstance(args, Sequence) and not isinstance(args, str) else []
    program = shutil.which(words[0], path=variables.get("PATH")) if words else None
    if program is None:
        return None
    if not _is_this_python(program):
        with open(program, "rb") as file:
            first = file.readline(1000)
        interpreter = os.fsdecode(first[2:]).strip() if first.startswith(b"#!") else ""
        return [program, *words[1:]] if _is_this_python(interpreter) else None
    if words[1:2] == ["-u"]:  # programs write at once here anyway
        del words[1]
    return words[1:] if len(words) > 1 and words[1].endswith(".py") and os.path.isfile(words[1]) else None


def _is_this_python(program: str) -> bool:
    here = os.path.dirname(sys.executable)  # of the environment, whose links lead to an interpreter outside it
    name = os.path.basename(program)
    return os.path.dirname(program) == here and re.fullmatch(r"python[\d.]*", name) is not None


def _serve(calls: socket.socket, run: Callable[[list[str]], None]) -> None:
    """Fork a process for each call, until the launcher has ended."""
    while True:
        message, descriptors, *_ = socket.recv_fds(calls, LONGEST, 2)
        if not message:
            os._exit(0)
        order = json.loads(message)
        reading, writing = os.pipe()
        between = os.fork()
        if between == 0:
            child = os.fork()
            if child:
                os.write(writing, str(child).encode())
                os._exit(0)  # the launcher takes over the child
            for end in (reading, writing, calls.detach()):
                os.close(end)
            _become(order, descriptors)
            if not order["command"][0].endswith(".py"):  # an installed program, which may be a launcher itself
                fork_scripts(run)
            run(order["command"])
            sys.exit()
        os.waitpid(between, 0)
        calls.send(os.read(reading, 100))
        for end in (reading, writing, *descriptors):
            os.close(end)


def _become(order: dict[str, Any], output: list[int]) -> None:
    os.setsid()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number, descriptor in enumerate(output, 1):
        os.dup2(descriptor, number)
        os.close(descriptor)
    os.environ.clear()
    os.environ.update(order["environment"])
    with contextlib.suppress(FileNotFoundError):
        os.chdir(order["folder"])
