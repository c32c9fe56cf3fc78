"""The files that a confined process wrote, as its parent sees them."""

import filecmp
import os
import shutil
import stat
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from testbed.system.locks import lock_file, supports_locks

_STORAGE_PREFIX = "testbed-overlay-"
_LOCK = "lock"


class Change(NamedTuple):
    """One version of an entry in a view's storage. A character device stands for a deleted entry."""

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


def differs_from_original(change: Change) -> bool:
    """Return whether a change deletes or replaces something that exists outside the view."""
    try:
        if stat.S_IFMT(change.mode) != stat.S_IFMT(change.path.lstat().st_mode):
            return True
        if stat.S_ISLNK(change.mode):
            return change.stored.readlink() != change.path.readlink()
        if stat.S_ISDIR(change.mode):  # an opaque directory was deleted and created again
            return os.getxattr(change.stored, "user.overlay.opaque") == b"y" and any(change.path.iterdir())
        return not filecmp.cmp(change.path, change.stored, shallow=False)
    except OSError:  # it is new, or lacks the attribute
        return False


@contextmanager
def create_storage() -> Iterator[Path]:
    """Provide a directory for a view's storage, and delete those that killed commands left."""
    try:
        name = tempfile.mkdtemp(prefix=_STORAGE_PREFIX, dir=os.environ.get("TMPDIR") or "/var/tmp")  # /tmp may be small
    except OSError:
        name = tempfile.mkdtemp(prefix=_STORAGE_PREFIX)
    scratch = Path(name).resolve()
    try:
        with lock_file(scratch / "new"):
            (scratch / "new").rename(scratch / _LOCK)  # so that no other command finds it unlocked
            for lock in scratch.parent.glob(f"{_STORAGE_PREFIX}*/{_LOCK}"):
                with suppress(OSError):  # in use
                    is_own = lock.parent.lstat().st_uid == os.geteuid()
                    if lock.parent != scratch and is_own and supports_locks(scratch):
                        lock_file(lock, blocking=False).close()
                        remove_storage(lock.parent)
            yield scratch
    finally:
        remove_storage(scratch)


def remove_storage(scratch: Path) -> None:
    """Delete a view's storage, in which the kernel and user code leave directories without permissions."""
    for directory, names, _ in os.walk(scratch):
        for path in (Path(directory, name) for name in names):
            if not path.is_symlink():
                with suppress(FileNotFoundError):  # another command is deleting it too
                    path.chmod(stat.S_IRWXU)
    shutil.rmtree(scratch, ignore_errors=True)
