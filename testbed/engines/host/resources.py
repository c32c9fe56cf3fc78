"""Host resource queries: CPU count, available memory and container detection."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

_CGROUP = Path("/sys/fs/cgroup")
_LIMITS = {"memory.max": "memory.current", "memory/memory.limit_in_bytes": "memory/memory.usage_in_bytes"}
"""Memory limit files and the matching usage files, for cgroup v2 and v1."""
_INIT_PID_NS_INODE = 0xEFFFFFFC
"""Inode of Linux's initial PID namespace."""


def count_cpus() -> int:
    """Return the number of CPUs available to this process."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def get_free_memory() -> int | None:
    """Return the available memory in bytes, respecting cgroup limits, or None if it is unknown."""
    try:
        fields = dict(line.split(":", 1) for line in Path("/proc/meminfo").read_text().splitlines())
    except OSError:
        return None
    free = 1024 * int(fields["MemAvailable"].split()[0])
    for limit_file, usage_file in _LIMITS.items():
        try:
            limit, usage = ((_CGROUP / name).read_text().strip() for name in (limit_file, usage_file))
        except OSError:
            continue
        if limit != "max":
            cache_size = _read_cache_size((_CGROUP / usage_file).parent / "memory.stat")
            free = min(free, max(0, int(limit) - int(usage) + cache_size))
    return free


def _read_cache_size(stat_file: Path) -> int:
    """Return the bytes of reclaimable page cache."""
    with suppress(OSError):
        for line in stat_file.read_text().splitlines():
            if line.startswith("inactive_file "):
                return int(line.split()[1])
    return 0


def is_container() -> bool:
    """Return whether this process is outside the initial PID namespace. Marker files are less reliable."""
    try:
        return os.stat("/proc/self/ns/pid").st_ino != _INIT_PID_NS_INODE
    except OSError:
        return False
