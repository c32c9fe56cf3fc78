"""The monitor process, to which the kernel reports every file that a run opens. See seccomp_unotify(2).

A run's process calls `attach`. From then on, it and its descendants wait at each `open` until the monitor has logged
the path. A guest opens host files in its kernel's process, so it cannot notice the wait.

This file uses only the standard library, because it is also run by path:

    python open_monitor.py FD               serve the process at the other end of a socket, and log to standard output
    python open_monitor.py FD COMMAND...    attach to the monitor at the other end, and execute a command

The notifications need Linux 5.8 on x86-64 and no other seccomp listener, which WSL 2 with mirrored networking has. They
also miss Docker workers on `live`, and subprocesses that Yama's `ptrace_scope` hides. The manifest then keeps the
discovered files, and `env.json` has `"opens_recorded": false`.
"""

import ctypes
import fcntl
import json
import os
import re
import select
import signal
import socket
import struct
import sys
from contextlib import suppress

READ = "read"
UPDATE = "update"
"""An open for both reading and writing. SQLite uses it to read, and guests use it to write."""
WRITE = "write"
LINK = "link"
LIST = "list"
"""An open of a directory. Instead of a stamp, the event has the names in it, joined by slashes."""
STARTED = "started"
"""Event that confirms that the kernel reports opens."""
MISSED = "missed"
"""Event that marks the log as incomplete."""
LABEL_PREFIX = "/proc/self/testbed-label/"
"""A process labels its later events by trying to open this path, followed by the label."""
PAUSED = "paused"
"""Label under which nothing is logged."""
UNREPORTED_FLAGS = os.O_DSYNC | os.O_NOCTTY
"""Flags that mean nothing together on a file that is only read. The kernel does not report an `openat` with both."""
ATTACHED_VARIABLE = "TESTBED_RECORDS_FILES"
ATTACH_TIMEOUT = 60.0

_SYS_OPENAT = 257
_SYSCALLS = {
    # x86-64 number: (index of the directory argument, index of the path, index of the flags or the kind of event)
    2: (None, 0, 1),  # open
    _SYS_OPENAT: (0, 1, 2),
    437: (0, 1, UPDATE),  # openat2
    85: (None, 0, WRITE),  # creat
    76: (None, 0, WRITE),  # truncate
    59: (None, 0, READ),  # execve
    82: (None, 1, WRITE),  # rename
    264: (2, 3, WRITE),  # renameat
    316: (2, 3, WRITE),  # renameat2
    86: (None, 1, WRITE),  # link
    265: (2, 3, WRITE),  # linkat
    88: (None, 1, WRITE),  # symlink
    266: (1, 2, WRITE),  # symlinkat
    89: (None, 0, LINK),  # readlink
}
_MIN_KERNEL = [5, 8]
_SYS_SECCOMP = 317
_SET_MODE_FILTER = 1
_FLAG_SPEC_ALLOW = 4
_FLAG_NEW_LISTENER = 8
_FLAG_WAIT_KILLABLE_RECV = 32
_RET_ALLOW = 0x7FFF0000
_RET_USER_NOTIF = 0x7FC00000
_ARCH_X86_64 = 0xC000003E
_BPF_LOAD = 0x20
_BPF_AND = 0x54
_BPF_JUMP_IF_EQUAL = 0x15
_BPF_RETURN = 0x06
_NOTIF_RECV = 0xC0502100
_NOTIF_SEND = 0xC0182101
_NOTIF_SET_FLAGS = 0x40082104
_SYNC_WAKE_UP = 1
_CONTINUE = 1
_NOTIFICATION = struct.Struct("QI4xi12x6Q")
"""The ID, thread, system call and arguments in `struct seccomp_notif`."""
_PR_SET_PDEATHSIG = 1
_PR_SET_NO_NEW_PRIVS = 38
_PR_SET_PTRACER = 0x59616D61
_AT_FDCWD = -100
_PATH_MAX = 4096
_UNLOGGED = re.compile(r"^/(proc|sys)/|/(site|dist)-packages/|/lib/python3\.\d+/")
"""The most frequent paths that are never inputs."""


def get_content_stamp(path: str) -> str:
    """Return a string that changes when a file is written or replaced, but not with its mode; empty if it is absent."""
    try:
        status = os.stat(path)
    except OSError, ValueError:
        return ""
    return f"{status.st_ino}-{status.st_size}-{status.st_mtime_ns}"


def _list_names(directory: str) -> str:
    with suppress(OSError, ValueError):
        return "/".join(os.listdir(directory))
    return ""


def _is_scan_by_git(thread: int, path: str) -> bool:
    """Return whether Git opens a path by itself, as it does throughout a repository to report its status.

    A file that the command names, as in `git apply fix.patch`, is an input.
    """
    with suppress(OSError):
        if os.path.basename(os.readlink(f"/proc/{thread}/exe")).partition("-")[0] == "git":
            with open(f"/proc/{thread}/cmdline", "rb") as command:
                arguments = os.fsdecode(command.read()).split("\0")
            return os.path.isdir(path) or os.path.basename(path) not in map(os.path.basename, arguments)
    return False


class _EventLog:
    """Writer of one JSON line, [label, kind, path, stamp], for the first access of each kind to a path.

    A read is logged again if the file has changed.
    """

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._seen: dict[tuple[str, str, str], str] = {}
        self._labels: dict[int, str] = {}

    def add(self, thread: int, kind: str, path: str) -> None:
        if path.startswith(LABEL_PREFIX):
            self._labels[thread] = path.removeprefix(LABEL_PREFIX)
            return
        if _UNLOGGED.search(path):
            return
        directory, separator, name = path.rpartition("/__pycache__/")
        if separator:  # Python does not open a source whose bytecode is current
            if kind != READ:
                return
            path = f"{directory}/{name.partition('.')[0]}.py"
        label = self._find_label(thread)
        event = (label, kind, path)
        if label == PAUSED or (event in self._seen and kind != READ):
            return
        if kind in (READ, LIST) and _is_scan_by_git(thread, path):
            return
        if kind == LIST:
            self._seen[event] = ""  # an audit hook would otherwise report this listing too
        stamp = _list_names(path) if kind == LIST else get_content_stamp(path)
        if kind != READ or stamp not in ("", self._seen.get(event)):
            self._write(event, stamp)

    def mark(self, kind: str) -> None:
        """Log an event that concerns the whole log, once."""
        if ("", kind, "") not in self._seen:
            self._write(("", kind, ""), "")

    def _write(self, event: tuple[str, str, str], stamp: str) -> None:
        self._seen[event] = stamp
        os.write(self._fd, json.dumps([*event, stamp]).encode() + b"\n")

    def _find_label(self, thread: int) -> str:
        """Return the label of a thread, or else of its process or the nearest ancestor that has one."""
        with suppress(OSError):
            while self._labels and thread not in self._labels:
                with open(f"/proc/{thread}/status", "rb") as status:
                    process, parent = map(int, re.findall(rb"\n(?:Tgid|PPid):\s(\d+)", status.read()))
                thread = parent if process == thread else process
        return self._labels.get(thread, "")


def _classify(flags: int) -> str:
    if flags & os.O_DIRECTORY:
        return LIST
    if flags & (os.O_WRONLY | os.O_TRUNC):
        return WRITE
    return UPDATE if flags & (os.O_RDWR | os.O_CREAT) else READ


def attach(fd: int) -> None:
    """Report the opens of this thread and its descendants to the monitor at the other end of a socket, and close it.

    Where the kernel cannot do so, Python's audit events supply the opens of Python code.
    """
    with socket.socket(fileno=fd) as monitor:
        monitor.settimeout(ATTACH_TIMEOUT)
        pid, (log_fd,), _, _ = socket.recv_fds(monitor, 32, 1)
        os.set_inheritable(log_fd, False)
        os.environ[ATTACHED_VARIABLE] = "1"
        listener = _install_filter()
        if listener < 0:
            _install_audit_hook(_EventLog(log_fd))
            return
        # Yama otherwise lets only ancestors read a process's memory, where the paths are.
        _prctl(_PR_SET_PTRACER, int(pid))
        os.register_at_fork(after_in_child=lambda: _prctl(_PR_SET_PTRACER, int(pid)))
        socket.send_fds(monitor, [b"\0"], [listener])
        os.close(listener)
        os.close(log_fd)


def _prctl(option: int, value: int) -> None:
    ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0)))


def _build_filter() -> list[tuple[int, int, int, int]]:
    """Return the BPF instructions as (operation, jump if true, jump if false, operand)."""
    skip_unreported = [
        (_BPF_JUMP_IF_EQUAL, 0, 3, _SYS_OPENAT),
        (_BPF_LOAD, 0, 0, 32),  # the low half of the third argument
        (_BPF_AND, 0, 0, UNREPORTED_FLAGS | os.O_ACCMODE),
        (_BPF_JUMP_IF_EQUAL, len(_SYSCALLS), len(_SYSCALLS) + 1, UNREPORTED_FLAGS | os.O_RDONLY),
    ]
    program = [
        (_BPF_LOAD, 0, 0, 4),  # the architecture
        (_BPF_JUMP_IF_EQUAL, 0, 1 + len(skip_unreported) + len(_SYSCALLS), _ARCH_X86_64),
        (_BPF_LOAD, 0, 0, 0),  # the number of the system call
        *skip_unreported,
    ]
    for index, number in enumerate(_SYSCALLS):
        program.append((_BPF_JUMP_IF_EQUAL, len(_SYSCALLS) - index, 0, number))
    return [*program, (_BPF_RETURN, 0, 0, _RET_ALLOW), (_BPF_RETURN, 0, 0, _RET_USER_NOTIF)]


def _install_filter() -> int:
    """Install the filter and return the descriptor of its notifications, or -1 if the system does not support that."""
    system = os.uname()
    release = [int(part) for part in re.findall(r"\d+", system.release)[:2]]
    if sys.platform != "linux" or system.machine != "x86_64" or release < _MIN_KERNEL:
        return -1
    instructions = _build_filter()
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *item) for item in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    flags = _FLAG_NEW_LISTENER | _FLAG_SPEC_ALLOW  # some kernels otherwise enable slow Spectre mitigations
    syscall = ctypes.CDLL(None).syscall
    listener: int = syscall(_SYS_SECCOMP, _SET_MODE_FILTER, flags | _FLAG_WAIT_KILLABLE_RECV, program)
    if listener < 0:  # before Linux 5.19
        listener = syscall(_SYS_SECCOMP, _SET_MODE_FILTER, flags, program)
    return listener


def _install_audit_hook(log: _EventLog) -> None:
    def audit(event: str, args: tuple[object, ...]) -> None:
        if event == "open" and isinstance(args[2], int):
            if args[2] & (UNREPORTED_FLAGS | os.O_ACCMODE) == UNREPORTED_FLAGS | os.O_RDONLY:
                return
            kind, path = _classify(args[2]), args[0]
        elif event in ("os.rename", "os.link", "os.symlink"):
            kind, path = WRITE, args[1]
        elif event in ("os.listdir", "os.scandir"):
            kind, path = LIST, args[0] or "."
        elif event == "sqlite3.connect":
            kind, path = UPDATE, args[0]
        else:
            return
        if isinstance(path, (str, bytes, os.PathLike)):
            with suppress(OSError):
                log.add(0, kind, os.path.abspath(os.fsdecode(path)))

    sys.addaudithook(audit)


def _serve(fd: int) -> None:
    """Log the opens of the process that attaches to a socket, until it and its descendants have exited."""
    with socket.socket(fileno=fd) as client:
        socket.send_fds(client, [str(os.getpid()).encode()], [sys.stdout.fileno()])
        _, fds, _, _ = socket.recv_fds(client, 1, 1)
    if not fds:
        return
    _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    (listener,) = fds
    with suppress(OSError):  # since Linux 6.6, both sides can take turns on one core
        fcntl.ioctl(listener, _NOTIF_SET_FLAGS, _SYNC_WAKE_UP)
    log = _EventLog(sys.stdout.fileno())
    poll = select.poll()
    poll.register(listener, select.POLLIN)
    while not poll.poll()[0][1] & select.POLLHUP:
        with suppress(OSError):  # the caller was interrupted or killed, or the disk is full
            _answer(listener, log)


def _answer(listener: int, log: _EventLog) -> None:
    """Log one system call, and let it proceed."""
    notification = fcntl.ioctl(listener, _NOTIF_RECV, bytes(_NOTIFICATION.size))
    call_id, thread, number, *args = _NOTIFICATION.unpack(notification)
    directory_index, path_index, kind = _SYSCALLS[number]
    try:
        if isinstance(kind, int):
            if args[kind] & os.O_PATH or args[kind] & os.O_TMPFILE == os.O_TMPFILE:
                return
            kind = _classify(args[kind])
        directory = _AT_FDCWD if directory_index is None else ctypes.c_int(args[directory_index]).value
        log.add(thread, str(kind), _read_path(thread, directory, args[path_index]))
        log.mark(STARTED)
    except PermissionError, OverflowError:
        log.mark(MISSED)
    finally:
        fcntl.ioctl(listener, _NOTIF_SEND, struct.pack("QqiI", call_id, 0, 0, _CONTINUE))


def _read_path(thread: int, directory_fd: int, address: int) -> str:
    """Return the absolute form of a path in the memory of a thread."""
    memory = os.open(f"/proc/{thread}/mem", os.O_RDONLY)
    try:
        path = os.fsdecode(os.pread(memory, _PATH_MAX, address).partition(b"\0")[0])
    finally:
        os.close(memory)
    if path.startswith("/"):
        return "/" + path.lstrip("/")  # hostfs doubles the slash
    link = "cwd" if directory_fd == _AT_FDCWD else f"fd/{directory_fd}"
    return os.path.join(os.readlink(f"/proc/{thread}/{link}"), path)


if __name__ == "__main__":
    if sys.argv[2:]:
        attach(int(sys.argv[1]))
        os.execv(sys.argv[2], sys.argv[2:])
    with suppress(ConnectionError):  # the run ended before it attached
        _serve(int(sys.argv[1]))
