"""The cached versions of a custom dataset, each in a directory that is named after the digest of its content.

A command selects one entry. Its processes find that in an environment variable, and a shared lock keeps it from being
deleted. Commands whose loaders return different data can therefore run at the same time.
"""

import fcntl
import hashlib
import os
import shutil
import time
from contextlib import suppress
from pathlib import Path
from typing import IO

from testbed.spec.table_reference import is_table
from testbed.system.locks import acquire_lock, lock_file
from testbed.workload.datasets import cache

MAX_ENTRIES = 3
"""Number of versions of one dataset that are kept, besides those in use."""
MAX_IDLE_TIME = 30 * 86_400
"""Seconds after which an unused entry is deleted."""
_MAX_LOCKS = 32
"""Number of datasets that a process keeps locked."""
_ROOT = "custom"
_PREFIX = "TESTBED_ENTRY_"
_locks: dict[str, IO[bytes]] = {}


def name_dataset(name: str) -> str:
    """Return the cache name of the directory with all entries of a dataset."""
    return f"{_ROOT}/{'table' if is_table(name) else name.rpartition(':')[2]}-{_hash_name(name)}"


def _hash_name(name: str) -> str:
    return hashlib.sha256(name.encode()).hexdigest()[:16]


def list_entries(name: str) -> list[str]:
    """Return the cache names of a dataset's entries, from the most recently used."""
    dataset = name_dataset(name)
    return [f"{dataset}/{path.name}" for path in _sort_entries(cache.get_dataset_dir(dataset))]


def _sort_entries(directory: Path) -> list[Path]:
    return sorted(filter(_get_last_use, directory.glob("*/")), key=_get_last_use, reverse=True)


def _get_last_use(entry: Path) -> float:
    with suppress(OSError):
        return (entry / cache.METADATA_FILE).stat().st_mtime
    return 0.0


def find_entry(name: str) -> str:
    """Return the entry that this command has selected, or else the most recent; empty if there is none."""
    entry = os.environ.get(_PREFIX + _hash_name(name))
    if entry and _get_last_use(cache.get_dataset_dir(entry)):
        return entry
    return next(iter(list_entries(name)), "")


def select_entry(name: str, entry: str) -> None:
    """Make this process and its later children use an entry."""
    os.environ[_PREFIX + _hash_name(name)] = entry


def get_selection(name: str) -> dict[str, str]:
    """Return the variable with which a process that is already running follows `select_entry`."""
    variable = _PREFIX + _hash_name(name)
    return {variable: os.environ[variable]} if variable in os.environ else {}


def hold_entry(name: str, entry: str) -> None:
    """Select an entry, and keep it from being deleted until this process ends or holds another."""
    select_entry(name, entry)
    if name in _locks:
        _locks.pop(name).close()
    if len(_locks) >= _MAX_LOCKS:
        _locks.pop(next(iter(_locks))).close()
    directory = cache.get_dataset_dir(entry)
    with suppress(OSError):  # nobody deletes from a read-only cache
        os.utime(directory / cache.METADATA_FILE)
        _locks[name] = (directory / cache.LOCK_FILE).open("a+b")
        acquire_lock(_locks[name], fcntl.LOCK_SH)


def prune_entries(name: str) -> None:
    """Delete a dataset's older entries, and any dataset's that have long been unused. The dataset must be locked."""
    own = cache.get_dataset_dir(name_dataset(name))
    for entry in set(own.glob("*/")).difference(_sort_entries(own)[:MAX_ENTRIES]):
        delete_entry(entry)
    for entry in own.parent.glob("*/*/"):
        if 0 < _get_last_use(entry) < time.time() - MAX_IDLE_TIME:
            delete_entry(entry)


def delete_entry(directory: Path) -> None:
    """Delete an entry unless a command is using it."""
    with suppress(OSError), lock_file(directory / cache.LOCK_FILE, blocking=False):
        shutil.rmtree(directory)
