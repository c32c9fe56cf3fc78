"""pidfd system calls, which Python builds against old kernel headers (such as conda's) do not expose."""

from __future__ import annotations

import ctypes
import os

_SYS_PIDFD_SEND_SIGNAL, _SYS_PIDFD_OPEN = 424, 434  # the same on x86-64 and AArch64


def pidfd_open(pid: int) -> int:
    """Return a descriptor that refers to a process and becomes readable when it exits."""
    return _syscall(_SYS_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, signal: int) -> None:
    """Send a signal to the process that `pidfd` refers to."""
    _syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, signal, 0, 0)


def _syscall(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
