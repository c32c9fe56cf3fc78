"""Guest-side worker containers that are assembled from the installed environment and need no image.

Each worker is PID 1 in a new PID namespace and has private mount, network, UTS and IPC namespaces. The root file system
is a tmpfs with read-only bind mounts for the system libraries, Python and this project. The mounts preserve the
original paths, so workers can be forked from the guest's interpreter without importing anything again.
"""

import os
import resource
import socket
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from testbed.compute.client import DOORBELL_DEVICE
from testbed.engines.emulated.participants import Child, fork
from testbed.engines.mininet import namespaces
from testbed.engines.mininet.build import get_namespace_fd
from testbed.engines.mininet.namespaces import bind, bind_read_only, mount, use_pid_namespace
from testbed.node.placement import NodePlacement
from testbed.node.process.participant import Pipes, RunContext, run_participant
from testbed.paths import ALGORITHMS, IMPORT_ROOT, PACKAGE
from testbed.record.output import get_part_path

NEW_ROOT = "/run/container"
"""Mount point at which each worker assembles its root file system, in its own mount namespace."""
SYSTEM_PATHS = ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc/alternatives", "/etc/ld.so.cache", "/etc/passwd")
PRIVATE_DIRS = ("/", "/tmp")
"""Directories that stay writable and private even if the user's algorithm is in one of them."""
DEVICES = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", DOORBELL_DEVICE)
WORKER_TABLES = ("spans", "messages", "notes", "connections")
"""Tables written by workers. A worker can modify only its own table shards on the host."""


class InstalledContainers:
    """Launcher for containerised workers."""

    def __init__(self, net: Any, context: RunContext, user_mounts: Iterable[str] = ()) -> None:
        self._net, self._context = net, context
        self._mounts = select_mounts([*_iter_environment_paths(context.run.algorithm.file), *user_mounts])
        self.error = self._probe(next(node for node in context.participants if node.role == "worker"))
        """Reason why containers are unavailable; empty if they work."""

    def start(self, placement: NodePlacement) -> Child:
        """Fork a worker into a new container."""

        def main(pipes: Pipes) -> None:
            run_participant(self._context, placement, pipes, setns=partial(self._enter, placement, pipes))

        with use_pid_namespace():
            return fork(placement.name, main)

    def _probe(self, placement: NodePlacement) -> str:
        """Start a container and check that it has all loaded packages. Return the error, if any."""
        files = [vars(module).get("__file__") for name, module in sys.modules.items() if module and "." not in name]
        required = [file for file in files if file and os.path.exists(file)]

        def main(pipes: Pipes) -> NoReturn:
            try:
                self._enter(placement, pipes)
                for file in required:
                    os.stat(file)
            except OSError as error:
                os.write(pipes.to_parent, str(error).encode())
            finally:
                os._exit(0)

        try:
            with use_pid_namespace():
                child = fork(placement.name, main)
        except OSError as error:
            return str(error)
        child.wait()
        os.close(child.command_fd)
        with open(child.report_fd, encoding="utf-8") as pipe:
            return pipe.read()

    def _enter(self, placement: NodePlacement, pipes: Pipes) -> None:
        """Move this process into new namespaces and its own root file system."""
        namespaces.enter_netns(get_namespace_fd(self._net[placement.host]))
        namespaces.isolate_process()
        socket.sethostname(placement.host)
        records = [self._context.records_dir / f"{placement.name}-{table}.jsonl" for table in WORKER_TABLES]
        records.append(get_part_path(self._context.records_dir, placement.name))
        for file in records:
            file.touch()
        _assemble_root(self._mounts, writable=[*DEVICES, *map(str, records)])
        namespaces.change_root(NEW_ROOT)
        # Close inherited descriptors, which refer to the namespaces and pipes of other hosts.
        for fd in set(map(int, os.listdir("/proc/self/fd"))) - {0, 1, 2, pipes.to_parent, pipes.from_parent}:
            with suppress(FileNotFoundError):
                if os.readlink(f"/proc/self/fd/{fd}").startswith(("net:", "pipe:", "socket:")):
                    os.close(fd)
        container = self._context.run.container
        if container is not None and container.memory is not None:
            resource.setrlimit(resource.RLIMIT_DATA, (container.memory, container.memory))


def select_mounts(paths: Iterable[str | Path]) -> list[str]:
    """Return a minimal set of bind mounts that covers all existing `paths` and their symlink targets."""
    existing = [Path(os.path.abspath(path)) for path in paths if os.path.exists(path)]
    candidates = {*existing, *(path.resolve() for path in existing)} - set(map(Path, PRIVATE_DIRS))
    return sorted(str(path) for path in candidates if candidates.isdisjoint(path.parents))


def _iter_environment_paths(algorithm_file: str) -> Iterator[str | Path]:
    """Yield the paths of system libraries, Python, its packages, the project and any custom algorithm."""
    yield from (*SYSTEM_PATHS, PACKAGE, ALGORITHMS, sys.base_prefix, sys.base_exec_prefix, sys.executable)
    is_checkout = ALGORITHMS.parent == IMPORT_ROOT  # avoid mounting the checkout root, which contains results
    yield from (path for path in sys.path if path and not (is_checkout and Path(path) == IMPORT_ROOT))
    if algorithm_file:
        directory = Path(algorithm_file).parent
        yield from directory.glob("*.py") if str(directory) in PRIVATE_DIRS else [directory]


def _assemble_root(read_only: Iterable[str], writable: Iterable[str]) -> None:
    os.makedirs(NEW_ROOT, exist_ok=True)
    mount("tmpfs", NEW_ROOT, "tmpfs")
    for directory in ("/tmp", "/dev/shm", "/proc", "/sys"):
        os.makedirs(NEW_ROOT + directory)
    mount("proc", f"{NEW_ROOT}/proc", "proc")
    mount("sysfs", f"{NEW_ROOT}/sys", "sysfs")
    for source in read_only:
        bind_read_only(source, _create_mount_point(source))
    for source in writable:
        bind(source, _create_mount_point(source))


def _create_mount_point(source: str) -> str:
    target = Path(NEW_ROOT + source)
    target.parent.mkdir(parents=True, exist_ok=True)
    if os.path.isdir(source):
        target.mkdir(exist_ok=True)
    else:
        target.touch()
    return str(target)
