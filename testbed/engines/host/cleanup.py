"""Orphaned processes and private folders of killed commands; running commands are not touched.

Everything that a run starts names the run's private folder, and the lock in that folder is free once the command is
dead. Everything else (namespaces, links, bridges, queues) is removed by the kernel, because only processes of the run
held it.
"""

from __future__ import annotations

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

from testbed.engines.emulated.workdirs import OWNER, PREFIX, abandoned, erase, is_held, mounts_below
from testbed.engines.host.checks import as_root
from testbed.engines.host.pidfd import pidfd_open, pidfd_send_signal
from testbed.images.cache import half_unpacked

SESSIONS = ("testbed.engines.virtual.init", "testbed.engines.live.session", "testbed.engines.programs.live_session")
"""Modules whose processes have a file in their run's folder on the command line: the order that they carry out."""
COMPUTING = "testbed.compute.process"
"""Module whose processes have the folder's shared memory mapped."""
KILL_TIMEOUT = 5.0
"""seconds for a killed process to disappear."""


@dataclass(frozen=True)
class Leftover:
    """An orphaned process or folder."""

    what: str
    """For example "the folder /dev/shm/wan-testbed-run-1a2b3c4d"."""
    remove: Callable[[], None]
    """Removes it. OSError if that fails; if it is gone already, nothing happens."""
    command: str
    """The shell command that removes it."""


def leftovers() -> Iterator[Leftover]:
    """Yield processes first, as they may still write to folders, which are searched only after that."""
    if _in_a_guest():
        return  # a guest is new, and sees its host's files without their locks
    for entry in Path("/proc").glob("[0-9]*"):
        if module := _orphaned_module(entry):
            pid = entry.name
            yield Leftover(f"process {pid} ({module})", partial(_kill, entry), f"kill -KILL {pid}")
    for folder in abandoned():
        removal = as_root(f"rm -r {shlex.quote(str(folder))}")
        unmounting = [as_root(f"umount {shlex.quote(place)}") for place in mounts_below(folder)]
        yield Leftover(f"the folder {folder}", partial(erase, folder), " && ".join([*unmounting, removal]))
    for folder in half_unpacked():
        yield Leftover(f"the folder {folder}", partial(shutil.rmtree, folder), f"rm -r {shlex.quote(str(folder))}")


@contextmanager
def without_leftovers(others: Callable[[], Iterator[Leftover]] = lambda: iter(())) -> Iterator[None]:
    """Silently remove all leftovers before the body, as far as possible, and what `others` finds again after it.

    A session that is killed while the daemon creates its container leaves one that never starts, and so never ends.
    """
    _remove_all(others())
    _remove_all(leftovers())
    try:
        yield
    finally:
        _remove_all(others())


def _remove_all(items: Iterator[Leftover]) -> None:
    for leftover in items:
        with suppress(OSError):
            leftover.remove()


def _in_a_guest() -> bool:
    try:
        return "rootfstype=hostfs" in Path("/proc/cmdline").read_text()
    except OSError:
        return False


def _orphaned_module(entry: Path) -> str:
    """Return the module that a process of this user runs, if its command is dead; `entry` is its folder in /proc."""
    try:
        if entry.stat().st_uid != os.getuid():
            return ""
        words = (entry / "cmdline").read_bytes().decode(errors="replace").split("\0")
        if COMPUTING in words:
            # The lock file must exist, as a running command removes the folders of its finished runs.
            mapped = [folder for folder in _mapped(entry) if not is_held(folder) and (folder / OWNER).exists()]
            return COMPUTING if mapped else ""
        module = next((word for word in words if word in SESSIONS), "")
        orders = [Path(word) for word in words if PREFIX in word and word.endswith("/order.json")]
        left = any(not is_held(_seen_by(entry, order.parent)) for order in orders)
        return module if left and (entry / "root").exists() else ""  # `root` is gone once the process has ended
    except OSError:
        return ""


def _mapped(entry: Path) -> list[Path]:
    """Return the private folders whose shared memory the process has mapped."""
    lines = (entry / "maps").read_text(errors="replace").splitlines()
    memories = [line.split(maxsplit=5)[-1] for line in lines if PREFIX in line and line.endswith("/slots")]
    return [_seen_by(entry, Path(memory).parent) for memory in memories]


def _seen_by(entry: Path, folder: Path) -> Path:
    """Return the folder as that process sees it, which may be in a container with other file systems."""
    return entry / "root" / folder.relative_to("/")


def _kill(entry: Path) -> None:
    """Kill the process, unless its number belongs to another one by now."""
    with suppress(ProcessLookupError):
        process = pidfd_open(int(entry.name))
        try:
            if _orphaned_module(entry):
                pidfd_send_signal(process, signal.SIGKILL)
                if not select.select([process], [], [], KILL_TIMEOUT)[0]:
                    raise TimeoutError(f"still running {KILL_TIMEOUT:g} s after SIGKILL")
        finally:
            os.close(process)
