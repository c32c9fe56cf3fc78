"""Linux namespace and mount helpers.

Network namespaces are held open by file descriptors, so nodes need no dedicated process. Sockets and child processes
remain in the namespace in which they were created, even after the thread leaves it.
"""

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


def _check_errno(result: int, action: str) -> None:
    if result:
        code = ctypes.get_errno()
        raise OSError(code, f"{action}: {os.strerror(code)}")


def enter_netns(fd: int) -> None:
    """Move the calling thread into the network namespace referred to by `fd`."""
    _check_errno(_libc.setns(fd, CLONE_NEWNET), "entering a network namespace")


def enter_namespace(fd: int) -> None:
    """Move the calling thread into the namespace of any type that `fd` refers to."""
    _check_errno(_libc.setns(fd, 0), "entering a namespace")


def open_current_netns() -> int:
    """Return a new descriptor of the calling thread's network namespace."""
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


def create_netns() -> int:
    """Create a network namespace and return its descriptor, leaving the caller's namespace unchanged."""
    original = open_current_netns()
    try:
        _check_errno(_libc.unshare(CLONE_NEWNET), "creating a network namespace")
        try:
            return open_current_netns()
        finally:
            enter_netns(original)
    finally:
        os.close(original)


def set_private_hostname(name: str) -> None:
    """Move the calling process into a new UTS namespace and set its hostname."""
    _check_errno(_libc.unshare(CLONE_NEWUTS), "creating a UTS namespace")
    socket.sethostname(name)


def bind(source: str, target: str) -> None:
    """Recursively bind-mount `source` on the existing path `target`."""
    mount(source, target, flags=_MS_BIND | _MS_REC)


def bind_read_only(source: str, target: str) -> None:
    """Bind-mount `source` read-only and non-recursively on the existing path `target`."""
    mount(source, target, flags=_MS_BIND)
    mount("", target, flags=_MS_BIND | _MS_REMOUNT | _MS_RDONLY)


def mount(source: str, target: str, fstype: str = "", options: str = "", flags: int = 0) -> None:
    """Mount a filesystem on the existing path `target`."""
    result = _libc.mount(source.encode(), target.encode(), fstype.encode(), flags, options.encode() or None)
    _check_errno(result, f"mounting {source} on {target}")


def isolate_process() -> None:
    """Move the calling process into new mount, UTS and IPC namespaces, with private mount propagation."""
    _check_errno(_libc.unshare(_CLONE_NEWNS | CLONE_NEWUTS | _CLONE_NEWIPC), "creating mount, UTS and IPC namespaces")
    mount("", "/", flags=_MS_REC | _MS_PRIVATE)


def change_root(new_root: str) -> None:
    """Make the mount point `new_root` the root of the current mount namespace."""
    os.chdir(new_root)
    mount(".", "/", flags=_MS_MOVE)
    os.chroot(".")
    os.chdir("/")


def join_namespace(namespace: str) -> None:
    """Enter a namespace of any type, given its path. Entering a mount namespace also changes the root directory."""
    fd = os.open(namespace, os.O_RDONLY)
    try:
        _check_errno(_libc.setns(fd, 0), f"entering {namespace}")
    finally:
        os.close(fd)


@contextmanager
def use_pid_namespace(namespace: str = "") -> Iterator[None]:
    """Fork children into the PID namespace at the given path, or into a new one, within this context."""
    if namespace:
        join_namespace(namespace)
    else:
        _check_errno(_libc.unshare(_CLONE_NEWPID), "creating a PID namespace")
    try:
        yield
    finally:
        join_namespace("/proc/self/ns/pid")


@contextmanager
def use_netns(fd: int) -> Iterator[None]:
    """Temporarily enter the network namespace referred to by `fd`."""
    original = open_current_netns()
    try:
        enter_netns(fd)
        try:
            yield
        finally:
            enter_netns(original)
    finally:
        os.close(original)


def connect(source: int, target: int, address: tuple[str, int], timeout: float) -> tuple[socket.socket, socket.socket]:
    """Open a TCP connection between two namespaces and return the non-blocking (sender, receiver) sockets."""
    with use_netns(target):
        listener = socket.create_server(address)
    with listener:
        listener.settimeout(timeout)
        with use_netns(source):
            sender = socket.create_connection(address, timeout=timeout)
        receiver, _ = listener.accept()
    sender.setblocking(False)
    receiver.setblocking(False)
    return sender, receiver
