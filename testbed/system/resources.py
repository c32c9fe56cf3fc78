"""Host resource queries: CPU count, available memory and container detection."""

import math
import os
import resource
import sys
from contextlib import suppress
from pathlib import Path

_CGROUP, _MEMBERSHIP = Path("/sys/fs/cgroup"), Path("/proc/self/cgroup")
_MEMINFO = Path("/proc/meminfo")
_LIMITS = {"memory.max": "memory.current", "memory.limit_in_bytes": "memory.usage_in_bytes"}
"""Memory limit files and the matching usage files, for cgroup v2 and v1."""
_INIT_PID_NS_INODE = 0xEFFFFFFC
"""Inode of Linux's initial PID namespace."""


def _list_cgroups(controller: str) -> list[Path]:
    """Return the directories of this process's cgroup and its ancestors, all of whose limits apply.

    A container may have its own cgroup mounted as the root, in which case the other directories do not exist.
    """
    directories = [_CGROUP, _CGROUP / controller]
    with suppress(OSError, ValueError):
        for _, controllers, name in (line.split(":", 2) for line in _MEMBERSHIP.read_text().splitlines()):
            if not controllers or controller in controllers.split(","):
                root, path = _CGROUP / controller if controllers else _CGROUP, Path(name.lstrip("/"))
                directories += [root / ancestor for ancestor in (path, *path.parents)]
    return list(dict.fromkeys(directories))


def count_cpus() -> int:
    """Return the number of CPUs available to this process, respecting its affinity and cgroup quotas."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for directory in _list_cgroups("cpu"):
        for names in (["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):
            with suppress(OSError, ValueError):  # no limit is "max" in cgroup v2, and -1 in v1
                quota, period = map(int, " ".join((directory / name).read_text() for name in names).split())
                count = min(count, math.ceil(quota / period)) if quota > 0 else count
    return count


def get_free_memory() -> int | None:
    """Return the available memory in bytes, respecting cgroup limits, or None if it is unknown."""
    return min(list_free_memory().values(), default=None)


def estimate_free_memory() -> int:
    """Return the available memory in bytes, or half of the physical memory if that is unknown, as on macOS."""
    free = get_free_memory()
    if free is None:
        return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2
    return free


def get_peak_memory() -> int:
    """Return the largest resident size of this process so far, in bytes."""
    unit = 1 if sys.platform == "darwin" else 1024
    return unit * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def list_free_memory() -> dict[Path, int]:
    """Return the bytes that are available on the machine and in each limited cgroup, by the file that says so."""
    try:
        fields = dict(line.split(":", 1) for line in _MEMINFO.read_text().splitlines())
    except OSError:
        return {}
    free = {_MEMINFO: 1024 * int(fields["MemAvailable"].split()[0])}
    for directory in _list_cgroups("memory"):
        for names in _LIMITS.items():
            with suppress(OSError, ValueError):  # no limit is "max"
                limit, usage = (int((directory / name).read_text()) for name in names)
                free[directory / names[0]] = max(0, limit - usage + _read_cache_size(directory / "memory.stat"))
    return free


def _read_cache_size(stat_file: Path) -> int:
    """Return the bytes of reclaimable page cache."""
    with suppress(OSError):
        fields = dict(line.split() for line in stat_file.read_text().splitlines())
        names = "active_file", "inactive_file"  # `MemAvailable` also counts both
        return sum(int(fields.get(f"total_{name}") or fields.get(name, "0")) for name in names)  # v1 has totals
    return 0


def is_container() -> bool:
    """Return whether this process is outside the initial PID namespace. Marker files are less reliable."""
    try:
        return os.stat("/proc/self/ns/pid").st_ino != _INIT_PID_NS_INODE
    except OSError:
        return False
