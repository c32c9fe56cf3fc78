"""Network namespaces held open by file descriptors, so that a node needs no process of its own.

A thread is in one network namespace at a time. Sockets it opens there and processes it spawns
there stay there when the thread returns.
"""

from __future__ import annotations

import ctypes
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager

CLONE_NEWNET, CLONE_NEWUTS = 0x40000000, 0x04000000
_CLONE_NEWNS, _CLONE_NEWIPC, _CLONE_NEWPID = 0x00020000, 0x08000000, 0x20000000
_MS_BIND, _MS_MOVE, _MS_REC, _MS_PRIVATE = 0x1000, 0x2000, 0x4000, 0x40000
_MS_RDONLY, _MS_REMOUNT = 0x1, 0x20

_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result: int, what: str) -> None:
    if result:
        number = ctypes.get_errno()
        raise OSError(number, f"{what}: {os.strerror(number)}")


def enter(descriptor: int) -> None:
    """Move the calling thread into the network namespace that `descriptor` holds."""
    _checked(_libc.setns(descriptor, CLONE_NEWNET), "entering a network namespace")


def current() -> int:
    """Return a new descriptor of the calling thread's network namespace."""
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def create() -> int:
    """Create a network namespace and return a descriptor of it. The thread stays in its own."""
    home = current()
    try:
        _checked(_libc.unshare(CLONE_NEWNET), "creating a network namespace")
        try:
            return current()
        finally:
            enter(home)
    finally:
        os.close(home)


def name_host(name: str) -> None:
    """Give the calling process a host name of its own, which its children have, too."""
    _checked(_libc.unshare(CLONE_NEWUTS), "separating the host's name")
    socket.sethostname(name)


def bind(source: str, target: str) -> None:
    """Let `source`, with all that is mounted in it, also appear in the place of `target`, which exists."""
    mount(source, target, flags=_MS_BIND | _MS_REC)


def bind_read_only(source: str, target: str) -> None:
    """Bind-mount `source` on `target`, which exists, without its submounts and without write access."""
    mount(source, target, flags=_MS_BIND)
    mount("", target, flags=_MS_BIND | _MS_REMOUNT | _MS_RDONLY)


def mount(source: str, target: str, kind: str = "", options: str = "", flags: int = 0) -> None:
    """Mount a file system of a kind; `target` exists."""
    result = _libc.mount(source.encode(), target.encode(), kind.encode(), flags, options.encode() or None)
    _checked(result, f"mounting {source} on {target}")


def separate() -> None:
    """Give the calling process a host name, messages and mounts of its own."""
    _checked(_libc.unshare(_CLONE_NEWNS | CLONE_NEWUTS | _CLONE_NEWIPC), "separating a process")
    mount("", "/", flags=_MS_REC | _MS_PRIVATE)


def change_root(folder: str) -> None:
    """Let a mounted folder take the place of everything, for the calling process and whoever joins it."""
    os.chdir(folder)
    mount(".", "/", flags=_MS_MOVE)
    os.chroot(".")
    os.chdir("/")


def join(namespace: str) -> None:
    """Move the calling process into a namespace of any kind, given by its file. Other mounts lead to their root."""
    descriptor = os.open(namespace, os.O_RDONLY)
    try:
        _checked(_libc.setns(descriptor, 0), f"entering {namespace}")
    finally:
        os.close(descriptor)


@contextmanager
def forking_apart(namespace: str = "") -> Iterator[None]:
    """Let the processes that the body forks be numbered apart: in a namespace given by its file, or in a new one."""
    if namespace:
        join(namespace)
    else:
        _checked(_libc.unshare(_CLONE_NEWPID), "separating processes")
    try:
        yield
    finally:
        join("/proc/self/ns/pid")


@contextmanager
def inside(descriptor: int) -> Iterator[None]:
    """Run the body in the network namespace that `descriptor` holds, then return to the previous one."""
    home = current()
    try:
        enter(descriptor)
        try:
            yield
        finally:
            enter(home)
    finally:
        os.close(home)


def connect(source: int, target: int, address: tuple[str, int], timeout: float) -> tuple[socket.socket, socket.socket]:
    """Connect two namespaces by TCP; return the sending and the receiving socket, neither of which blocks."""
    with inside(target):
        listener = socket.create_server(address)
    with listener:
        listener.settimeout(timeout)
        with inside(source):
            sender = socket.create_connection(address, timeout=timeout)
        receiver, _ = listener.accept()
    sender.setblocking(False)
    receiver.setblocking(False)
    return sender, receiver
