"""Tracking of the files read by a custom dataset loader, for cache invalidation."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

from testbed.paths import get_cache_dir
from testbed.usercode.file_references import SYSTEM_DIRS, get_file_stamp, list_literals
from testbed.usercode.loader import observe, unload
from testbed.usercode.manifest import Manifest
from testbed.usercode.observation import ignore_data_files
from testbed.usercode.search import is_library_path

MAX_HASHED_BYTES = 2**24
MAX_COMPARED_BYTES = 2**28
"""Total size beyond which the content of files is compared only by its size."""


@contextmanager
def track_dependencies(name: str, opened: set[str] | None = None) -> Iterator[dict[str, str]]:
    """Track the paths that a dataset loader uses. The yielded dict is filled with their version stamps on exit.

    These are the files of its manifest, and all files and directories that it reads. `opened` receives the latter.
    """
    stamps: dict[str, str] = {}
    unload()  # modules may read or cache data when they are imported
    with observe() as accessed, ignore_data_files():
        yield stamps
    if opened is not None:
        opened.update(accessed)
    manifest = Manifest.from_references({"data": name})
    for source in manifest.sources:  # native readers may also open files in the working directory
        accessed.update(filter(os.path.isfile, list_literals(source.name, source.path.read_bytes())))
    paths = {*filter(_is_data, accessed), *(str(file.path) for file in manifest.files)}
    stamps.update(stamp_paths(path for path in sorted(paths) if not is_library_path(os.path.abspath(path))))


def stamp_paths(paths: Iterable[str]) -> dict[str, str]:
    """Return the current version stamp of each file or directory."""
    return {path: _stamp_path(path) for path in paths}


def select_data_paths(paths: Iterable[str]) -> list[str]:
    """Return the absolute paths that belong neither to the system nor to a library."""
    return sorted(path for path in paths if os.path.isabs(path) and _is_data(path) and not is_library_path(path))


def describe_contents(paths: Iterable[str]) -> dict[str, tuple[int, str]]:
    """Return the size of each file, and its digest unless the files are too large."""
    contents = {}
    num_bytes = 0
    for size, path in sorted((os.path.getsize(path), path) for path in paths if os.path.isfile(path)):
        num_bytes += size
        contents[path] = size, _hash_file(path) if num_bytes <= MAX_COMPARED_BYTES else ""
    return contents


def has_other_content(path: str, size: int, digest: str) -> bool:
    """Return whether a file differs from its entry in `describe_contents`."""
    if os.path.getsize(path) != size:
        return True
    return bool(digest) and _hash_file(path) != digest


def _hash_file(path: str) -> str:
    with suppress(OSError), open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
    return ""


def hash_data_files(paths: Iterable[str]) -> str:
    """Hash the sizes and the beginnings of the files that are not code. Their locations do not matter."""
    versions = set()
    for path in paths:
        if os.path.isfile(path) and not path.endswith((".py", ".pyc")):
            with suppress(OSError), open(path, "rb") as file:
                versions.add((os.path.getsize(path), hashlib.sha256(file.read(MAX_HASHED_BYTES)).hexdigest()))
    return hashlib.sha256(repr(sorted(versions)).encode()).hexdigest()


def _is_data(path: str) -> bool:
    return not os.path.abspath(path).startswith((*SYSTEM_DIRS, f"{get_cache_dir()}/"))


def has_untracked_modules(name: str, stamps: Mapping[str, str]) -> bool:
    """Return whether a loader now imports modules from elsewhere, as after a change of `PYTHONPATH`."""
    sources = Manifest.from_references({"data": name}).sources
    return any(str(file.path) not in stamps and not is_library_path(file.path) for file in sources)


def is_stale(stamps: Mapping[str, str]) -> bool:
    """Return whether a tracked path has changed. Deleted paths do not invalidate the cache."""
    return any(_stamp_path(path) not in ("", stamp) for path, stamp in stamps.items())


def _stamp_path(path: str) -> str:
    with suppress(OSError, ValueError):
        return hashlib.sha256(repr(sorted(set(os.listdir(path)) - {"__pycache__"})).encode()).hexdigest()
    return get_file_stamp(path)
