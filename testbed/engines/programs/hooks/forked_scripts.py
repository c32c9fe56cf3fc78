"""Fork server that lets launchers such as `torchrun` start Python scripts without repeating imports.

The server is forked just after the large modules are imported. When the launcher starts `python SCRIPT`, or an
executable script for the same interpreter, the server forks the process instead. The new process is reparented to the
launcher and behaves like a normal child with respect to its PID, output, session and exit code.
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
MAX_REQUEST_SIZE = 1 << 20
"""Maximum size in bytes of a serialised command and its environment."""


def fork_scripts(run: Callable[[list[str]], None]) -> None:
    """Patch `subprocess.Popen` to start Python scripts through a fork server, which calls `run` with their argv."""
    client, server = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    for endpoint in (client, server):
        endpoint.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, MAX_REQUEST_SIZE)
    # Adopt orphaned descendants.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
    if os.fork() == 0:
        client.close()
        _serve(server, run)
    server.close()
    execute: Any = subprocess.Popen._execute_child  # type: ignore[attr-defined]

    def start(
        self: Any, args: Any, executable: Any, preexec_fn: Any, close_fds: Any, pass_fds: Any, cwd: Any, env: Any,
        startupinfo: Any, creationflags: Any, shell: Any, p2cread: int, p2cwrite: int, c2pread: int, c2pwrite: int,
        errread: int, errwrite: int, *rest: Any,
    ) -> None:  # fmt: skip
        environ = dict(os.environ if env is None else env)
        script = None if shell or preexec_fn or pass_fds or p2cread != -1 else parse_script_command(args, environ)
        if script is None:
            execute(
                self, args, executable, preexec_fn, close_fds, pass_fds, cwd, env, startupinfo, creationflags, shell,
                p2cread, p2cwrite, c2pread, c2pwrite, errread, errwrite, *rest,
            )  # fmt: skip
            return
        request = {"command": script, "cwd": cwd or os.getcwd(), "environment": environ}
        output = [1 if c2pwrite == -1 else c2pwrite, 2 if errwrite == -1 else errwrite]
        socket.send_fds(client, [json.dumps(request).encode()], output)
        self.pid = int(client.recv(100))
        self._child_created = True
        for fd in {c2pwrite, errwrite} - {-1}:
            os.close(fd)

    subprocess.Popen._execute_child = start  # type: ignore[attr-defined]


def parse_script_command(args: Any, environ: Mapping[str, str]) -> list[str] | None:
    """Return the script and its arguments if a command runs a script with this interpreter, else None."""
    argv = [os.fsdecode(arg) for arg in args] if isinstance(args, Sequence) and not isinstance(args, str) else []
    program = shutil.which(argv[0], path=environ.get("PATH")) if argv else None
    if program is None:
        return None
    if not _is_this_python(program):
        with open(program, "rb") as file:
            shebang = file.readline(1000)
        interpreter = os.fsdecode(shebang[2:]).strip() if shebang.startswith(b"#!") else ""
        return [program, *argv[1:]] if _is_this_python(interpreter) else None
    if argv[1:2] == ["-u"]:  # output is already unbuffered
        del argv[1]
    return argv[1:] if len(argv) > 1 and argv[1].endswith(".py") and os.path.isfile(argv[1]) else None


def _is_this_python(program: str) -> bool:
    bin_dir = os.path.dirname(sys.executable)  # not resolved: a virtual environment's symlinks point outside it
    name = os.path.basename(program)
    return os.path.dirname(program) == bin_dir and re.fullmatch(r"python[\d.]*", name) is not None


def _serve(sock: socket.socket, run: Callable[[list[str]], None]) -> None:
    """Fork a process for each request until the launcher exits."""
    while True:
        message, fds, *_ = socket.recv_fds(sock, MAX_REQUEST_SIZE, 2)
        if not message:
            os._exit(0)
        request = json.loads(message)
        read_fd, write_fd = os.pipe()
        intermediate = os.fork()
        if intermediate == 0:
            child = os.fork()
            if child:
                os.write(write_fd, str(child).encode())
                os._exit(0)  # reparent the child to the launcher
            for fd in (read_fd, write_fd, sock.detach()):
                os.close(fd)
            _set_up_child(request, fds)
            if not request["command"][0].endswith(".py"):  # a console script, which may itself be a launcher
                fork_scripts(run)
            run(request["command"])
            sys.exit()
        os.waitpid(intermediate, 0)
        sock.send(os.read(read_fd, 100))
        for fd in (read_fd, write_fd, *fds):
            os.close(fd)


def _set_up_child(request: dict[str, Any], output: list[int]) -> None:
    os.setsid()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for target, fd in enumerate(output, 1):
        os.dup2(fd, target)
        os.close(fd)
    os.environ.clear()
    os.environ.update(request["environment"])
    with contextlib.suppress(FileNotFoundError):
        os.chdir(request["cwd"])
