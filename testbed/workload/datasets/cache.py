"""Cache of decoded arrays on disk, memory-mapped by all workers."""

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, cast

import numpy as np

from testbed.paths import get_cache_dir
from testbed.system.atomic_write import replace_atomically, write_atomically
from testbed.system.locks import lock_file
from testbed.workload.datasets.base import Array, DatasetError

METADATA_FILE = "facts.json"
"""File name fixed by the cache format."""
LOCK_FILE = ".lock"


def get_array_path(name: str) -> Path:
    """Return the cache path of an array, which may not exist yet."""
    return get_cache_dir() / "data" / f"{name}.npy"


def load_or_build_array(name: str, build: Callable[[], Array]) -> Array:
    """Load a cached array, rebuilding it if missing or corrupt. `name` must identify the source version."""
    target = get_array_path(name)
    if (array := _map_array(target)) is None:
        with replace_atomically(target) as temp_path:
            np.save(temp_path, build())
        array = _map_array(target)
        assert array is not None
    return array


def get_file_version(source: Path) -> str:
    """Identify a version of a file by its size and modification time in seconds."""
    stat = source.stat()
    return f"{stat.st_size}-{int(stat.st_mtime)}"


def hash_arrays(arrays: Mapping[str, Array]) -> str:
    """Return the SHA-256 of a dataset's values."""
    digest = hashlib.sha256()
    for array in arrays.values():
        digest.update(np.ascontiguousarray(array).data)
    return digest.hexdigest()


def save_arrays(name: str, arrays: Mapping[str, Array], metadata: Mapping[str, Any]) -> None:
    """Store a dataset, replacing any previous version. The metadata is written last to mark it as complete.

    Raises:
        DatasetError: If the cache directory is not writable.
    """
    directory = get_dataset_dir(name)
    with ensure_writable(directory):
        (directory / METADATA_FILE).unlink(missing_ok=True)
        for key, array in arrays.items():
            with replace_atomically(get_array_path(f"{name}/{key}")) as temp_path:
                np.save(temp_path, np.ascontiguousarray(array))
        write_atomically(directory / METADATA_FILE, json.dumps({**metadata, "arrays": list(arrays)}))


def update_metadata(name: str, entries: Mapping[str, Any]) -> None:
    """Add entries to the metadata of a cached dataset."""
    if metadata := load_metadata(name):
        with ensure_writable(get_dataset_dir(name)):
            write_atomically(get_dataset_dir(name) / METADATA_FILE, json.dumps({**metadata, **entries}))


def load_metadata(name: str) -> dict[str, Any] | None:
    """Return the metadata of a cached dataset, or None if it is missing or incomplete."""
    try:
        return cast(dict[str, Any], json.loads((get_dataset_dir(name) / METADATA_FILE).read_bytes()))
    except OSError, ValueError:
        return None


def load_arrays(name: str, hint: str) -> dict[str, Any]:
    """Memory-map the arrays of a cached dataset.

    Raises:
        DatasetError: If an array is missing or corrupt. `hint` is appended to the message.
    """
    if (metadata := load_metadata(name)) is None:
        raise DatasetError(f"{get_dataset_dir(name)} contains no dataset; {hint}")
    arrays = {}
    for key in metadata["arrays"]:
        path = get_array_path(f"{name}/{key}")
        if (array := _map_array(path)) is None:
            raise DatasetError(f"{path} is {'corrupt' if path.exists() else 'missing'}; {hint}")
        arrays[key] = array
    return arrays


def check_cache(name: str, hint: str) -> str:
    """Return an error message if a cached dataset is unusable, otherwise an empty string."""
    try:
        load_arrays(name, hint)
    except DatasetError as error:
        return str(error)
    return ""


def lock_dataset(name: str) -> IO[bytes]:
    """Lock a dataset so that only one process builds it at a time. Closing the returned file releases the lock."""
    directory = get_dataset_dir(name)
    with ensure_writable(directory):
        return lock_file(directory / LOCK_FILE)


@contextmanager
def ensure_writable(directory: Path) -> Iterator[None]:
    """Create a directory and convert any `OSError` in the block to `DatasetError`."""
    try:
        directory.mkdir(parents=True, exist_ok=True)
        yield
    except OSError as error:
        message = f"{directory} cannot be written: {error.strerror or error}"
        raise DatasetError(f"{message}; free up space or set XDG_CACHE_HOME to another directory") from None


def get_dataset_dir(name: str) -> Path:
    """Return the directory of a cached dataset, which may not exist."""
    return get_cache_dir() / "data" / name


def _map_array(path: Path) -> Array | None:
    """Memory-map an array, or return None if the file is missing, truncated or invalid."""
    try:
        return cast(Array, np.load(path, mmap_mode="r").view(np.ndarray))  # slicing np.memmap is ten times slower
    except OSError, ValueError, EOFError:
        return None
