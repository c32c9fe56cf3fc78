"""pidfd system calls, which Python builds against old kernel headers (such as conda's) do not expose."""

import ctypes
import errno
import os
import threading
from contextlib import suppress

_SYS_PIDFD_SEND_SIGNAL, _SYS_PIDFD_OPEN = 424, 434  # the same on x86-64 and AArch64


def pidfd_open(pid: int) -> int:
    """Return a descriptor that refers to a process and becomes readable when it exits."""
    return _syscall(_SYS_PIDFD_OPEN, pid, 0)


def open_exit_fd(pid: int) -> int:
    """Return a descriptor that becomes readable when a child process exits, without reaping the child."""
    try:
        return pidfd_open(pid)
    except OSError as error:
        if error.errno not in (errno.ENOSYS, errno.EPERM):  # Linux before 5.3, or an old seccomp profile
            raise
    read_fd, write_fd = os.pipe()

    def wait() -> None:
        with suppress(OSError):  # the child was reaped, or the reader has closed the pipe
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
            os.write(write_fd, b"\0")
        os.close(write_fd)

    threading.Thread(target=wait, name=f"wait-{pid}", daemon=True).start()
    return read_fd


def pidfd_send_signal(pidfd: int, signal: int) -> None:
    """Send a signal to the process that `pidfd` refers to."""
    _syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, signal, 0, 0)


def _syscall(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
