"""A worker's image of the client's directories.

It holds the files that the client sent. Whatever else the client has beside them, such as a dataset, is a symbolic link
to the same path on the worker.
"""

import fcntl
import os
import re
import shutil
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO

from testbed.paths import get_cache_dir
from testbed.system.atomic_write import write_atomically
from testbed.system.locks import acquire_lock, lock_file

_leases: dict[Path, IO[bytes]] = {}
"""A shared lock on each mirror that this process uses, which lasts until `release_mirrors`."""


class Mirror:
    """The directory for one set of sent paths. Since the set is fixed, no sent file is written through a link."""

    def __init__(self, name: str) -> None:
        self._root = get_cache_dir() / "bundles" / name

    def locate(self, path: str | Path) -> Path:
        """Return the counterpart of a path on the client. It must not look like an installed library."""
        return self._root / re.sub(r"(site|dist)-packages/", "installed/", os.path.normpath(path).lstrip("/"))

    def update(self, files: Mapping[str, bytes], unsent: Collection[str]) -> None:
        """Write the files, link the unsent paths and remove the rest. All paths are the client's."""
        contents = {self.locate(path): content for path, content in files.items()}
        directories = {parent for file in contents for parent in file.parents if parent.is_relative_to(self._root)}
        links = {self.locate(path): Path(path) for path in unsent}
        self._root.mkdir(parents=True, exist_ok=True)
        with lock_file(self._root.with_suffix(".lock")):
            is_idle = self._acquire_lease()
            for file, content in contents.items():
                if not file.exists() or file.read_bytes() != content:
                    write_atomically(file, content)
            entries = {entry for directory in directories for entry in directory.iterdir()}
            entries |= {link for link in links if link.parent in directories}
            for entry in entries - directories - contents.keys():
                _update_entry(entry, links.get(entry), is_idle)

    def _acquire_lease(self) -> bool:
        """Mark the mirror as in use, and return whether it is certain that no other process is using it."""
        if self._root not in _leases:
            _leases[self._root] = self._root.with_suffix(".lease").open("a+b")
        try:
            return acquire_lock(_leases[self._root], fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        finally:
            acquire_lock(_leases[self._root], fcntl.LOCK_SH)


def release_mirrors() -> None:
    """Mark the mirrors as no longer used by this process."""
    for lease in _leases.values():
        lease.close()
    _leases.clear()


def _update_entry(entry: Path, target: Path | None, is_idle: bool) -> None:
    """Link an entry to the worker's own copy, or remove it if the client has none."""
    has_copy = target is not None and os.path.exists(target)
    if entry.is_symlink():
        if not has_copy:
            entry.unlink(missing_ok=True)
        return
    if entry.exists():  # a run wrote it
        is_download = target is not None and not has_copy
        if is_download or not is_idle:
            return
        if entry.is_dir():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    if target is not None and has_copy:
        with suppress(FileExistsError):  # without locks, another worker may have been faster
            entry.symlink_to(target)


def restore_client_paths(text: str) -> str:
    """Replace the paths in mirrors with the client's."""
    return re.sub(re.escape(str(get_cache_dir() / "bundles")) + "/[0-9a-f]{16}(?=/)", "", text)
