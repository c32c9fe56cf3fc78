"""Resources of this machine: cores, free memory, and whether it is a container."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

_GROUP = Path("/sys/fs/cgroup")
_LIMITS = {"memory.max": "memory.current", "memory/memory.limit_in_bytes": "memory/memory.usage_in_bytes"}
"""A container's memory limit and its current usage, in both versions of control groups."""
_FIRST_PROCESSES = 0xEFFFFFFC
"""Inode of Linux's initial PID namespace."""


def cores() -> int:
    """Return how many cores this process may run on."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def free_memory() -> int | None:
    """Return the bytes still available to programs on this machine or in this container; None if unknown."""
    try:
        fields = dict(line.split(":", 1) for line in Path("/proc/meminfo").read_text().splitlines())
    except OSError:
        return None
    free = 1024 * int(fields["MemAvailable"].split()[0])
    for limit, used in _LIMITS.items():
        try:
            maximum, usage = ((_GROUP / name).read_text().strip() for name in (limit, used))
        except OSError:
            continue
        if maximum != "max":
            free = min(free, max(0, int(maximum) - int(usage) + _reclaimable((_GROUP / used).parent / "memory.stat")))
    return free


def _reclaimable(statistics: Path) -> int:
    """Return the bytes of page cache that the kernel frees when memory is needed."""
    with suppress(OSError):
        for line in statistics.read_text().splitlines():
            if line.startswith("inactive_file "):
                return int(line.split()[1])
    return 0


def is_container() -> bool:
    """Whether this process is in a PID namespace of its own. Marker files of container programs prove little."""
    try:
        return os.stat("/proc/self/ns/pid").st_ino != _FIRST_PROCESSES
    except OSError:
        return False
