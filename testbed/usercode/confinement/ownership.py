"""Selection of the paths that are copied into an overlay before it is mounted.

An overlay copies a file and its parent directories when the file is first written. In a user namespace, it cannot copy
those of another owner or group, such as /var/tmp or a project that a group shares.
"""

import os
import stat
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

MAX_ENTRIES = 1000
"""Number of entries that are examined below each directory."""
MAX_COPIED_BYTES = 32 * 2**20
"""Total size of the files that are copied only because they might be written."""


def is_foreign(path: Path) -> bool:
    """Return whether a file or directory exists, and has another owner or group than this process."""
    try:
        status = path.lstat()
    except OSError:
        return False
    is_copyable = stat.S_ISDIR(status.st_mode) or stat.S_ISREG(status.st_mode)
    return is_copyable and (status.st_uid, status.st_gid) != (os.geteuid(), os.getegid())


def list_nearby_paths(paths: Iterable[Path]) -> set[Path]:
    """Return the first `MAX_ENTRIES` entries in or beside each of `paths`."""
    directories = {path if os.path.isdir(path) else path.parent for path in paths}
    return {entry for directory in directories for entry in islice(_walk(directory), MAX_ENTRIES)}


def find_foreign_paths(paths: Iterable[Path]) -> set[Path]:
    """Return the writable directories and small files of other owners in or beside `paths`."""
    foreign = set(filter(is_foreign, list_nearby_paths(paths)))
    return set(filter(os.path.isdir, foreign)) | select_small_files(foreign)


def select_small_files(paths: Iterable[Path]) -> set[Path]:
    """Return the smallest writable files, up to `MAX_COPIED_BYTES`."""
    sizes = {}
    for path in paths:
        with suppress(OSError):
            status = path.lstat()
            if stat.S_ISREG(status.st_mode) and os.access(path, os.R_OK | os.W_OK):
                sizes[path] = status.st_size
    selected = set()
    total = 0
    for path in sorted(sizes, key=sizes.__getitem__):
        total += sizes[path]
        if total <= MAX_COPIED_BYTES:
            selected.add(path)
    return selected


def _walk(root: Path) -> Iterator[Path]:
    """Yield the entries of a directory breadth first, without those of hidden or read-only subdirectories."""
    pending = deque([root])
    while pending:
        with suppress(OSError), os.scandir(pending.popleft()) as entries:
            for entry in entries:
                if not entry.is_dir(follow_symlinks=False):
                    yield Path(entry)
                elif not entry.name.startswith(".") and os.access(entry, os.W_OK):
                    pending.append(Path(entry))
                    yield Path(entry)
