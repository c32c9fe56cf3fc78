"""Guest-side containers, each with a private root file system, PID namespace and host name.

The root is an overlay on the unpacked image. Its upper layer is in guest memory, so runs never modify the image, and
hosts share only explicitly mounted directories.
"""

import os
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

from testbed.engines.mininet.build import get_namespace_fd
from testbed.engines.mininet.namespaces import (
    bind,
    change_root,
    enter_netns,
    isolate_process,
    join_namespace,
    mount,
    use_pid_namespace,
)

CONTAINER_DIR = Path("/run/containers")
IMAGE_DIR = CONTAINER_DIR / "image"
SHARED_DIR = CONTAINER_DIR / "shared"
"""Directory mounted in all containers."""
NAMESPACE_DIR = SHARED_DIR / "hosts"
"""Directory with one symlink per container, pointing to the namespaces of its init process."""
SYSTEM_MOUNTS = (
    ("proc", "/proc"),
    ("sysfs", "/sys"),
    ("devtmpfs", "/dev"),
    ("devpts", "/dev/pts"),
    ("tmpfs", "/dev/shm"),
)
"""Type and mount point of the file systems mounted in every container."""
REQUIRED_DIRS = (("/tmp", 0o1777), ("/root", 0o700))
"""Path and mode of the directories that are created even if the image lacks them."""


def start_containers(
    net: Any, hosts: Sequence[str], image: str, files: Mapping[str, str], mounts: Mapping[str, str]
) -> None:
    """Start a container on each host. The containers run until the guest powers off.

    Args:
        net: The emulated network.
        hosts: Host names.
        image: Directory of the unpacked image.
        files: Contents of the files to create or replace, by path.
        mounts: Bind mounts, from container path to guest path.
    """
    proc_dir = SHARED_DIR / "proc"
    for directory in (IMAGE_DIR, proc_dir, NAMESPACE_DIR):
        directory.mkdir(parents=True)
    bind(image, str(IMAGE_DIR))  # the original path may contain mount option separators
    bind("/proc", str(proc_dir))
    for host in hosts:
        init_pid = _start(host, get_namespace_fd(net[host]), files, {str(SHARED_DIR): str(SHARED_DIR), **mounts})
        (NAMESPACE_DIR / host).symlink_to(proc_dir / f"{init_pid}/ns")


def get_namespaces(host: str) -> list[str]:
    """Return the namespace files of a host's container, or an empty list if it has none.

    The PID namespace is first and applies only to children forked later. The mount namespace is last, because entering
    it changes the root directory.
    """
    ns_dir = NAMESPACE_DIR / host
    return [str(ns_dir / kind) for kind in ("pid", "net", "uts", "ipc", "mnt")] if ns_dir.is_symlink() else []


def make_chroot_fn(host: str) -> Callable[[], None]:
    """Return a `preexec_fn` that enters a container's file system but stays in the guest's PID namespace."""
    cwd = os.getcwd()

    def preexec() -> None:
        for namespace in get_namespaces(host)[-1:]:
            join_namespace(namespace)
            isolate_process()
            mount("proc", "/proc", "proc")
            with suppress(FileNotFoundError):
                os.chdir(cwd)

    return preexec


def _start(host: str, netns: int, files: Mapping[str, str], mounts: Mapping[str, str]) -> int:
    """Start a container and return the PID of its init process."""
    read_fd, error_fd = os.pipe()
    with use_pid_namespace():
        pid = os.fork()
    if pid == 0:
        _run_init(error_fd, lambda: _set_up(host, netns, files, mounts))
    os.close(error_fd)
    message = os.read(read_fd, 4096).decode()
    os.close(read_fd)
    if message:
        raise OSError(f"cannot start the container for {host}: {message}")
    return pid


def _run_init(error_fd: int, set_up: Callable[[], None]) -> NoReturn:
    """Set up the container, then idle as its init process and reap orphans."""
    try:
        set_up()
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        os.close(error_fd)
        while True:
            signal.pause()
    except BaseException as error:
        os.write(error_fd, f"{type(error).__name__}: {error}".encode())
    finally:
        os._exit(1)


def _set_up(host: str, netns: int, files: Mapping[str, str], mounts: Mapping[str, str]) -> None:
    isolate_process()
    socket.sethostname(host)
    enter_netns(netns)
    root, upper, work = (CONTAINER_DIR / "hosts" / host / name for name in ("root", "upper", "work"))
    for directory in (root, upper, work):
        directory.mkdir(parents=True)
    mount("overlay", str(root), "overlay", f"lowerdir={IMAGE_DIR},upperdir={upper},workdir={work}")
    sources = {target: os.open(source, os.O_PATH) for target, source in mounts.items()}
    change_root(str(root))
    for fstype, target in SYSTEM_MOUNTS:
        os.makedirs(target, exist_ok=True)
        mount(fstype, target, fstype)
    for path, mode in REQUIRED_DIRS:
        os.makedirs(path, exist_ok=True)
        os.chmod(path, mode)
    for path, text in files.items():
        os.makedirs(os.path.dirname(path), exist_ok=True)
        if os.path.lexists(path):  # possibly a dangling symlink
            os.unlink(path)
        Path(path).write_text(text)
    for target, source in sources.items():  # last, so that the steps above cannot modify host files
        if os.path.isdir(source):
            os.makedirs(target, exist_ok=True)
        elif not os.path.exists(target):
            os.makedirs(os.path.dirname(target), exist_ok=True)
            Path(target).touch()
        bind(f"/proc/self/fd/{source}", target)
        os.close(source)
