"""Cache of decoded arrays on disk, memory-mapped by all workers."""

from __future__ import annotations

import fcntl
import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np

from testbed.atomic_write import replacing, write_whole
from testbed.paths import cache_folder
from testbed.workload.datasets.base import Array, DataMissing

_FACTS = "facts.json"


def array_path(name: str) -> Path:
    """Path of a cached array, whether it exists or not."""
    return cache_folder() / "data" / f"{name}.npy"


def cached_array(name: str, make: Callable[[], Array]) -> Array:
    """Load a cached array, or build it if it is missing or damaged. The name must change with its source."""
    target = array_path(name)
    if (array := _mapped(target)) is None:
        with replacing(target) as unfinished:
            np.save(unfinished, make())
        array = _mapped(target)
        assert array is not None
    return array


def stamp(source: Path) -> str:
    """Identify a version of a file by its size and modification time in seconds."""
    status = source.stat()
    return f"{status.st_size}-{int(status.st_mtime)}"


def hash_arrays(arrays: Mapping[str, Array]) -> str:
    """Return the SHA-256 of a dataset's values."""
    digest = hashlib.sha256()
    for array in arrays.values():
        digest.update(np.ascontiguousarray(array).data)
    return digest.hexdigest()


def save_arrays(name: str, arrays: Mapping[str, Array], facts: Mapping[str, Any]) -> None:
    """Store a data set, replacing any earlier one of that name.

    The facts are written last, so they mark a complete data set. DataMissing if the cache folder cannot be written.
    """
    folder = _folder(name)
    with writable_folder(folder):
        (folder / _FACTS).unlink(missing_ok=True)
        for part, array in arrays.items():
            with replacing(array_path(f"{name}/{part}")) as unfinished:
                np.save(unfinished, np.ascontiguousarray(array))
        write_whole(folder / _FACTS, json.dumps({**facts, "arrays": list(arrays)}))


def load_facts(name: str) -> dict[str, Any] | None:
    """Load the facts stored with a data set's arrays; None if there is no complete data set."""
    try:
        facts: dict[str, Any] = json.loads((_folder(name) / _FACTS).read_bytes())
    except (OSError, ValueError):
        return None
    return facts


def load_arrays(name: str, remedy: str) -> dict[str, Array]:
    """Load the arrays of a data set. DataMissing, with the remedy, if one is missing or damaged."""
    if (facts := load_facts(name)) is None:
        raise DataMissing(f"{_folder(name)} holds no data set; {remedy}")
    arrays = {}
    for part in facts["arrays"]:
        path = array_path(f"{name}/{part}")
        if (array := _mapped(path)) is None:
            raise DataMissing(f"{path} is {'damaged' if path.exists() else 'missing'}; {remedy}")
        arrays[part] = array
    return arrays


def cache_fault(name: str, remedy: str) -> str:
    """Why a stored data set cannot be used, and the remedy; empty if it can."""
    try:
        load_arrays(name, remedy)
    except DataMissing as error:
        return str(error)
    return ""


@contextmanager
def build_lock(name: str) -> Iterator[None]:
    """Lock the data set of that name, so that only one process builds it at a time."""
    folder = _folder(name)
    with writable_folder(folder):
        lock = (folder / ".lock").open("w")
    with lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def writable_folder(folder: Path) -> Iterator[None]:
    """Create a folder if needed, and turn errors of writing to it into DataMissing, with the remedy."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        yield
    except OSError as error:
        fault = f"{folder} cannot be written: {error.strerror or error}"
        raise DataMissing(f"{fault}; free some space there, or set XDG_CACHE_HOME to another folder") from None


def _folder(name: str) -> Path:
    return cache_folder() / "data" / name


def _mapped(path: Path) -> Array | None:
    """Memory-map an array; None if the file is missing, truncated or not an array."""
    try:
        array: Array = np.load(path, mmap_mode="r").view(np.ndarray)  # slices of the subclass take ten times as long
    except (OSError, ValueError, EOFError):
        return None
    return array
