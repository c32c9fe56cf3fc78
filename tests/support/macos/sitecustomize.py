"""Imitation of macOS on ARM, for every Python process that has this directory on its PYTHONPATH.

It removes /proc, /sys, /dev/shm and the Linux-only parts of the standard library.
"""

import errno
import fcntl
import os
import platform
import select
import signal
import socket
import sys
import time

LINUX_ONLY = {
    os: ("sched_getaffinity", "sched_setaffinity", "sched_setscheduler", "pidfd_open", "posix_fallocate",
         "posix_fadvise", "memfd_create", "eventfd", "pipe2", "waitid", "splice", "O_PATH", "ST_NOEXEC", "fdatasync"),
    select: ("epoll",),
    signal: ("pidfd_send_signal", "sigtimedwait", "sigwaitinfo"),
    socket: ("TCP_INFO", "TCP_CONGESTION", "TCP_CORK", "TCP_QUICKACK", "AF_NETLINK", "SO_BINDTODEVICE", "MSG_MORE"),
    fcntl: ("F_OFD_SETLK", "F_SETPIPE_SZ"),
    time: ("CLOCK_BOOTTIME",),
}  # fmt: skip


def hide_paths(function):
    def wrapper(path=".", *args, **kwargs):
        reject_linux_path(path)
        return function(path, *args, **kwargs)

    return wrapper


def reject_linux_path(path):
    if isinstance(path, (str, os.PathLike)) and str(path).startswith(("/proc", "/sys/", "/dev/shm")):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))


def get_machine():
    """Return arm64, except to wasmtime, which must load the library that is installed."""
    return os.uname().machine if sys._getframe(1).f_globals["__name__"].startswith("wasmtime") else "arm64"


def audit(event, args):
    if event in ("open", "os.listdir", "os.scandir"):
        reject_linux_path(args[0])


for module, names in LINUX_ONLY.items():
    for name in names:
        vars(module).pop(name, None)
os.stat = hide_paths(os.stat)
sys.addaudithook(audit)
platform.system, platform.machine = (lambda: "Darwin"), get_machine
