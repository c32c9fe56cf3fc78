"""The versions of the files from which a run read its samples.

The digest of a lazy dataset covers only some samples, as they were before the run. These versions show other edits.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections import Counter
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from testbed.atomic_write import write_atomically
from testbed.record.json_file import read_json

VERSIONS_FILE = "data_files.json"
MIN_SAMPLE_FILES = 64
"""Number of files of one type from which a dataset is taken to have a file per sample."""
MIN_DATA_BYTES = 4096
"""Size below which any other file is taken to hold settings."""
MAX_FILES = 100_000
"""Number of files after which no further directory is examined."""
MAX_HASHED_BYTES = 2**26
"""Total size beyond which files are compared only by size and modification time."""


def find_patterns(paths: Collection[str]) -> list[str]:
    """Return a dataset's files, given those that were read. A pattern such as `/cats/*.png` includes unread ones."""
    counts = Counter(Path(path).suffix for path in paths)
    patterns = set()
    for path in map(Path, paths):
        if counts[path.suffix] >= MIN_SAMPLE_FILES:
            patterns.add(str(path.with_name(f"*{path.suffix}")))
        elif path.is_file() and path.stat().st_size >= MIN_DATA_BYTES:
            patterns.add(str(path))
    return sorted(patterns)


def write_data_versions(run_dir: Path, dataset: str, patterns: Iterable[str]) -> None:
    """Store the current versions of a dataset's files with a run."""
    versions = {}
    num_files = 0
    num_bytes = 0
    for pattern in patterns:
        files = _stat_files(pattern)
        stamp = _stamp_files(files)
        num_bytes += sum(max(size, MIN_DATA_BYTES) for size, _ in files.values())
        digest = _hash_files(pattern, stamp) if num_bytes <= MAX_HASHED_BYTES else ""
        versions[pattern] = [stamp, digest]
        num_files += len(files)
        if num_files >= MAX_FILES:
            break
    if versions:
        write_atomically(run_dir / VERSIONS_FILE, json.dumps({dataset: versions}))


class DataComparer:
    """Compares runs with the current files, which it examines only once."""

    def __init__(self) -> None:
        self._stamps: dict[str, str] = {}

    def find_edit(self, run_dir: Path, dataset: str) -> str:
        """Return a file or pattern that has changed since a run, if any. Results may outlive their data."""
        for pattern, (stamp, digest) in read_json(run_dir / VERSIONS_FILE).get(dataset, {}).items():
            if pattern not in self._stamps:
                self._stamps[pattern] = _stamp_files(_stat_files(pattern))
            current = self._stamps[pattern]
            if current in ("", stamp):
                continue
            if not digest or digest != _hash_files(pattern, current):
                return str(pattern)
        return ""


def _list_files(pattern: str) -> list[str]:
    directory, name = os.path.split(pattern)
    if not name.startswith("*"):
        return [pattern]
    with suppress(OSError), os.scandir(directory) as entries:
        return sorted(item.path for item in entries if os.path.splitext(item.name)[1] == name[1:] and item.is_file())
    return []


def _stat_files(pattern: str) -> dict[str, tuple[int, int]]:
    """Return the size and the modification time of each file."""
    files = {}
    for path in _list_files(pattern)[:MAX_FILES]:
        with suppress(OSError):
            status = os.stat(path)
            files[path] = status.st_size, status.st_mtime_ns
    return files


def _stamp_files(files: dict[str, tuple[int, int]]) -> str:
    return hashlib.sha256(ascii(files).encode()).hexdigest() if files else ""


@lru_cache(maxsize=MAX_HASHED_BYTES // MIN_DATA_BYTES)
def _hash_files(pattern: str, stamp: str) -> str:
    """Hash the content of files. Their `stamp` invalidates the cached result."""
    digest = hashlib.sha256()
    for path in _list_files(pattern):
        with suppress(OSError), open(path, "rb") as file:
            digest.update(hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()
