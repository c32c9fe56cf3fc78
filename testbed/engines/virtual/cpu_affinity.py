"""Allocation of a dedicated core to each guest, coordinated across commands.

A core is reserved by a byte-range lock, which is released when its owner exits. The lock file is in the user's cache
directory, so containers that share this directory are coordinated too.
"""

import fcntl
import os
import struct
from collections.abc import Sequence
from pathlib import Path

from testbed.paths import get_cache_dir

MAX_CORES = 65536
"""Size of each machine's range in the lock file, at one byte per core."""
_LOCK = struct.Struct("hhqqi4x")
"""The kernel's `struct flock`."""


class CoreLease:
    """Reservation of a core for one guest."""

    def __init__(self, busy_cores: Sequence[int]) -> None:
        """Reserve a free core, or share the one that occurs least often in `busy_cores` if all are locked."""
        cores = sorted(sorted(os.sched_getaffinity(0)), key=busy_cores.count)
        self._fd = _open()
        self.core = next((core for core in cores if self._fd is not None and _try_lock(self._fd, core)), cores[0])

    def release(self) -> None:
        """Free the core for another guest."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None


def _open() -> int | None:
    """Open the lock file. Return None on failure, which disables coordination between commands."""
    path = get_cache_dir() / "cores"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    except OSError:
        return None


def _try_lock(fd: int, core: int) -> bool:
    """Try to take an open file description (OFD) lock on a core, and return whether it succeeded."""
    lock = _LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, _get_offset() + core, 1, 0)
    try:
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, lock)
    except OSError:  # already locked, or the file system does not support locks
        return False
    return True


def _get_offset() -> int:
    """Return this machine's offset in the lock file, which other machines may share."""
    boot_id = Path("/proc/sys/kernel/random/boot_id").read_text()
    return int(boot_id.partition("-")[0], 16) * MAX_CORES
