"""Custom datasets, returned by a user-defined loader and then cached.

    def load():
        return {"train_inputs": ..., "train_labels": ..., "test_inputs": ..., "test_labels": ...}

The loader may also return `train_groups` and `test_groups`, with the group of each sample. See
`testbed.workload.datasets.validation` for the accepted arrays.

A text file needs no loader: `./corpus.txt:characters` is read by `testbed.workload.datasets.char_lm`.
"""

from __future__ import annotations

import hashlib
from functools import partial
from pathlib import Path
from typing import Any

from testbed.spec.serialisation import deserialise, serialise
from testbed.spec.user_code import UserCodeError, call_user_function, find_source_files, read_sources
from testbed.workload.datasets import cache
from testbed.workload.datasets.base import Array, Dataset, DatasetInfo, Modality
from testbed.workload.datasets.char_lm import read_characters
from testbed.workload.datasets.dependencies import is_stale, track_dependencies
from testbed.workload.datasets.validation import Metadata, check_arrays

# Keys fixed by the cache format.
_METADATA, _SOURCE_HASH, _CONTENT_HASH = "facts", "text", "content"
_CACHE_KEYS = {
    "num_classes": "classes", "num_samples": "samples", "min_class_size": "rarest", "num_groups": "groups",
    "std": "deviation", "mean": "mean", "kind": "kind", "shape": "shape",
}  # fmt: skip
"""On-disk key for each `Metadata` field."""


def get_custom_info(name: str) -> DatasetInfo:
    """Return the metadata of the dataset `file.py:function` or `module:function`.

    The loader runs only if the dataset is not cached or its source has changed.

    Raises:
        UserCodeError: If the loader fails or returns an invalid dataset.
    """
    key = _make_cache_key(name)
    if (record := _load_record(name)) is None:
        with cache.lock_dataset(key):
            record = _load_record(name) or _build(name)  # another process may have built it in the meantime
    meta: Metadata = deserialise(Metadata, {field: record[_METADATA][stored] for field, stored in _CACHE_KEYS.items()})
    hint = f"get it with: testbed data get {name}"
    load, check = partial(_read, key, hint, meta), partial(cache.check_cache, key, hint)
    kind = Modality(meta.kind)
    return DatasetInfo(
        kind,
        meta.shape,
        meta.num_classes,
        meta.num_samples,
        load,
        check,
        meta.min_class_size,
        meta.num_groups,
        "custom",
    )


def refresh_custom(name: str) -> None:
    """Rebuild the cached dataset if its loader or input files have changed."""

    def is_current() -> bool:
        metadata = _load_record(name) or {}
        return "dependencies" in metadata and not is_stale(metadata["dependencies"])

    if not is_current():
        with cache.lock_dataset(_make_cache_key(name)):
            if not is_current():
                _build(name)


def rebuild_custom(name: str) -> None:
    """Rebuild the cached dataset unconditionally."""
    with cache.lock_dataset(_make_cache_key(name)):
        _build(name)


def get_custom_digest(name: str) -> str:
    """Return the digest of the cached arrays, or an empty string if there are none."""
    return str((cache.load_metadata(_make_cache_key(name)) or {}).get(_CONTENT_HASH, ""))


def _read(key: str, hint: str, metadata: Metadata) -> Dataset:
    scale = 255 if metadata.kind == Modality.IMAGE else 1
    return Dataset(**cache.load_arrays(key, hint), scale=scale, mean=metadata.mean, std=metadata.std)


def _make_cache_key(name: str) -> str:
    return f"{name.rpartition(':')[2]}-{hashlib.sha256(name.encode()).hexdigest()[:16]}"


def _load_record(name: str) -> dict[str, Any] | None:
    """Return the cached metadata, or None if it is missing or the loader has changed."""
    metadata = cache.load_metadata(_make_cache_key(name))
    return metadata if metadata and metadata[_SOURCE_HASH] == _hash_source(name) else None


def _hash_source(name: str) -> str:
    """Hash the loader's source file and its enclosing package."""
    return hashlib.sha256(read_sources(find_source_files(name))).hexdigest()


def _read_text(path: str, tokeniser: str) -> dict[str, Array]:
    if tokeniser != "characters":
        raise UserCodeError(f"{path}:{tokeniser}: unsupported tokenisation; use {path}:characters")
    try:
        return read_characters(Path(path))
    except ValueError as error:
        raise UserCodeError(f"{path}: {error}; use another text file") from None


def _build(name: str) -> dict[str, Any]:
    path, _, function = name.rpartition(":")
    with track_dependencies(name) as dependencies:
        source_hash, is_text = _hash_source(name), path.endswith(".txt")
        result = _read_text(path, function) if is_text else call_user_function(name, f"calling {function}")
    try:
        arrays, metadata = check_arrays(result)
    except ValueError as error:
        raise UserCodeError(f"{name}: {error}") from None
    hashes = {_SOURCE_HASH: source_hash, _CONTENT_HASH: cache.hash_arrays(arrays)}
    fields = {_CACHE_KEYS[field]: value for field, value in serialise(metadata).items()}
    record = {_METADATA: fields, **hashes, "dependencies": dependencies}
    cache.save_arrays(_make_cache_key(name), arrays, record)
    return record
