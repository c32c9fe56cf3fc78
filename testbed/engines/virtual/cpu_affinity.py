"""Pins each guest to a core that no other guest has, whichever command started the others.

A command locks the core of each guest, and its locks end with its process, however that ends. All locks are on one
empty file in the user's cache folder: all commands of a user find it, also in several containers that share the folder.
"""

from __future__ import annotations

import fcntl
import os
import struct
from collections.abc import Sequence
from pathlib import Path

from testbed.paths import cache_folder

MOST_CORES = 65536
"""of a machine; the file has this many bytes for its cores, one each."""
_LOCK = struct.Struct("hhqqi4x")
"""The kernel's `struct flock`."""


class CoreLease:
    """A core for one guest, until `release`."""

    def __init__(self, taken: Sequence[int]) -> None:
        """`taken` are the cores of this command's own guests. If every core is locked, share the one with fewest."""
        cores = sorted(sorted(os.sched_getaffinity(0)), key=taken.count)
        self._file = _open()
        self.core = next((core for core in cores if self._file is not None and _lock(self._file, core)), cores[0])

    def release(self) -> None:
        """Free the core for another guest."""
        if self._file is not None:
            os.close(self._file)
            self._file = None


def _open() -> int | None:
    """Open the lock file; None if there can be none, and a command knows only about its own guests."""
    path = cache_folder() / "cores"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    except OSError:
        return None


def _lock(file: int, core: int) -> bool:
    """Lock a core unless another guest has it; whether that worked. The lock is the open file's, not the process's."""
    lock = _LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, _first_byte() + core, 1, 0)
    try:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, lock)
    except OSError:  # another guest has it, or this file system does not support locks
        return False
    return True


def _first_byte() -> int:
    """Return where this machine's cores begin in the file, as other machines may share the folder."""
    boot = Path("/proc/sys/kernel/random/boot_id").read_text()
    return int(boot.partition("-")[0], 16) * MOST_CORES
