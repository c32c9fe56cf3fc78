"""Removal of the processes and directories orphaned by killed commands.

Every process of a run refers to the run's working directory, whose lock is released when the command dies. The kernel
removes namespaces, links, bridges and qdiscs once those processes are gone.
"""

import os
import select
import shlex
import shutil
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from testbed.engines.images.cache import find_partial_images
from testbed.system import workdirs
from testbed.system.checks import add_sudo
from testbed.system.pidfd import pidfd_open, pidfd_send_signal
from testbed.system.workdirs import LOCK_FILE, WORKDIR_PREFIX, find_mounts, is_locked, remove_workdir

SESSION_MODULES = (
    "testbed.engines.virtual.init",
    "testbed.engines.live.session",
    "testbed.engines.programs.live_session",
)
"""Modules whose command line contains the path of a launch config in the working directory."""
COMPUTE_MODULE = "testbed.compute.process"
"""Module whose processes map the shared memory file in the working directory."""
KILL_TIMEOUT = 5.0
"""Seconds to wait for a killed process to exit."""


@dataclass(frozen=True)
class Orphan:
    """An orphaned process, directory or container."""

    description: str
    """Text for messages, such as "directory /dev/shm/wan-testbed-run-1a2b3c4d"."""
    remove: Callable[[], None]
    """Idempotent removal function, which raises OSError on failure."""
    command: str
    """Equivalent shell command."""


def find_orphans() -> Iterator[Orphan]:
    """Yield orphaned resources. Processes come first, because they may still be writing to the directories."""
    if _is_guest():
        return  # a guest sees the host's files but not their locks
    for proc in Path("/proc").glob("[0-9]*"):
        if module := _identify_orphan(proc):
            pid = proc.name
            yield Orphan(f"process {pid} ({module})", partial(_kill, proc), f"kill -KILL {pid}")
    for path in workdirs.find_orphaned_workdirs():
        rm = add_sudo(f"rm -r {shlex.quote(str(path))}")
        umounts = [add_sudo(f"umount {shlex.quote(mount)}") for mount in find_mounts(path)]
        yield Orphan(f"directory {path}", partial(remove_workdir, path), " && ".join([*umounts, rm]))
    for path in find_partial_images():
        yield Orphan(f"directory {path}", partial(shutil.rmtree, path), f"rm -r {shlex.quote(str(path))}")


@contextmanager
def clean_up_orphans(find_extra: Callable[[], Iterator[Orphan]] = lambda: iter(())) -> Iterator[None]:
    """Remove all orphans on entry, and the orphans returned by `find_extra` again on exit. Errors are ignored.

    The second pass handles sessions that are killed while Docker is creating a container. Such a container never
    starts, so Docker does not remove it automatically.
    """
    _remove_all(find_extra())
    _remove_all(find_orphans())
    try:
        yield
    finally:
        _remove_all(find_extra())


def _remove_all(orphans: Iterator[Orphan]) -> None:
    for orphan in orphans:
        with suppress(OSError):
            orphan.remove()


def _is_guest() -> bool:
    try:
        return "rootfstype=hostfs" in Path("/proc/cmdline").read_text()
    except OSError:
        return False


def _identify_orphan(proc: Path) -> str:
    """Return the main module of an orphaned process owned by the current user, or "" for any other process."""
    try:
        if proc.stat().st_uid != os.getuid():
            return ""
        argv = (proc / "cmdline").read_bytes().decode(errors="replace").split("\0")
        if COMPUTE_MODULE in argv:
            # Require the lock file, because a running command deletes the directories of its finished runs.
            mapped = [
                path for path in _find_mapped_workdirs(proc) if not is_locked(path) and (path / LOCK_FILE).exists()
            ]
            return COMPUTE_MODULE if mapped else ""
        module = next((arg for arg in argv if arg in SESSION_MODULES), "")
        configs = [Path(arg) for arg in argv if WORKDIR_PREFIX in arg and arg.endswith(".json")]
        orphaned = any(not is_locked(_resolve(proc, config.parent)) for config in configs)
        return module if orphaned and (proc / "root").exists() else ""  # `root` vanishes when the process exits
    except OSError:
        return ""


def _find_mapped_workdirs(proc: Path) -> list[Path]:
    """Return the working directories whose shared memory a process has mapped."""
    lines = (proc / "maps").read_text(errors="replace").splitlines()
    files = [line.split(maxsplit=5)[-1] for line in lines if WORKDIR_PREFIX in line and line.endswith("/slots")]
    return [_resolve(proc, Path(file).parent) for file in files]


def _resolve(proc: Path, path: Path) -> Path:
    """Resolve a path in the root file system of a process, which may be in a container."""
    return proc / "root" / path.relative_to("/")


def _kill(proc: Path) -> None:
    """Kill an orphaned process, guarding against PID reuse."""
    with suppress(ProcessLookupError):
        pidfd = pidfd_open(int(proc.name))
        try:
            if _identify_orphan(proc):
                pidfd_send_signal(pidfd, signal.SIGKILL)
                if not select.select([pidfd], [], [], KILL_TIMEOUT)[0]:
                    raise TimeoutError(f"still running {KILL_TIMEOUT:g} s after SIGKILL")
        finally:
            os.close(pidfd)
