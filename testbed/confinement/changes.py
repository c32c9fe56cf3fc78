"""The files that a confined process wrote, as its parent sees them."""

from __future__ import annotations

import filecmp
import logging
import os
import re
import shutil
import stat
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from testbed.atomic_write import replace_atomically
from testbed.errors import skip_if_read_only

log = logging.getLogger(__name__)

_SQLITE_JOURNAL = re.compile(r"-(wal|shm|journal)$")


class Change(NamedTuple):
    """One version of a file, directory or symbolic link in a view's storage."""

    path: Path
    stored: Path
    mode: int
    size: int
    modified: int


def list_changes(storage: int, layers: Mapping[Path, Path]) -> set[Change]:
    """Return the content of a view's layers, given a descriptor of its storage."""
    root = Path(f"/proc/self/fd/{storage}")
    return {change for path, layer in layers.items() for change in _walk(path, root / layer)}


def _walk(directory: Path, stored: Path) -> Iterator[Change]:
    names = []
    with suppress(OSError):
        names = os.listdir(stored)
    for name in names:
        with suppress(OSError):  # the process may still be running
            status = (stored / name).lstat()
            if stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK):
                yield Change(directory / name, stored / name, status.st_mode, status.st_size, status.st_mtime_ns)
            if stat.S_ISDIR(status.st_mode):
                yield from _walk(directory / name, stored / name)


def read_files(changes: Iterable[Change], max_bytes: int) -> dict[str, bytes]:
    """Return the content of the smallest files by path, up to a total size."""
    contents = {}
    for change in sorted(changes, key=lambda change: (change.size, change.path)):
        if stat.S_ISREG(change.mode) and change.size <= max_bytes:
            max_bytes -= change.size
            with suppress(OSError):
                contents[str(change.path)] = change.stored.read_bytes()
    return contents


def apply_new_files(changes: Iterable[Change]) -> None:
    """Move the paths that do not exist outside the view there, and warn about changes to the others."""
    new = []
    discarded = []
    for change in sorted(changes):
        # SQLite would apply a new journal to an existing database.
        if not (os.path.lexists(change.path) or os.path.isfile(_SQLITE_JOURNAL.sub("", str(change.path)))):
            new.append(change)
        elif _has_other_content(change):
            discarded.append(change.path)
    for change in new:
        is_shared_memory = change.path.parent == Path("/dev/shm")  # of a pool that was killed
        if change.path.parent.is_dir() and not os.path.lexists(change.path) and not is_shared_memory:
            with skip_if_read_only():
                _move_out(change)
    if discarded:
        others = f" and {len(discarded) - 1} more" if discarded[1:] else ""
        action = 'if they are needed, run a data loader with "testbed data get", or delete the file'
        log.warning("discarded a loader's changes to the existing %s%s; %s", discarded[0], others, action)


def _has_other_content(change: Change) -> bool:
    with suppress(OSError):
        return stat.S_ISREG(change.mode) and not filecmp.cmp(change.path, change.stored, shallow=False)
    return False


def _move_out(change: Change) -> None:
    if stat.S_ISDIR(change.mode):
        change.path.mkdir(stat.S_IMODE(change.mode) | stat.S_IRWXU, exist_ok=True)
    elif stat.S_ISLNK(change.mode):
        change.path.symlink_to(change.stored.readlink())
    else:
        with replace_atomically(change.path) as temp_path:
            temp_path.touch(stat.S_IMODE(change.mode) | stat.S_IWUSR)
            shutil.copyfile(change.stored, temp_path)
            os.utime(temp_path, ns=(change.modified, change.modified))
        with suppress(OSError):  # frees the space early
            change.stored.unlink()


def remove_storage(scratch: Path) -> None:
    """Delete a view's storage, in which the kernel and user code leave directories without permissions."""
    for directory, names, _ in os.walk(scratch):
        for path in (Path(directory, name) for name in names):
            if not path.is_symlink():
                path.chmod(stat.S_IRWXU)
    shutil.rmtree(scratch, ignore_errors=True)
