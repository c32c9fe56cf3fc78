"""The choice of the cached entry on which a command trains.

Only a call shows what a loader returns, so the cache merely serves the processes of one command. A table or a text is
read again only if its files have changed.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Any

from testbed.paths import format_command
from testbed.usercode.confinement.execution import call_outside
from testbed.usercode.errors import UserCodeError
from testbed.usercode.inputs.loader_policy import POLICY, NotCachedError
from testbed.usercode.inputs.variables import KEY_PREFIX
from testbed.usercode.workload_calls import allow_import_changes, call_workload_code, is_code
from testbed.usercode.workload_process import stop_child
from testbed.workload.datasets import cache
from testbed.workload.datasets.user import entries
from testbed.workload.datasets.user.calling import (
    ARRAYS_HASH,
    CALL,
    CONTENT_HASH,
    METADATA,
    SAMPLE_HASHES,
    find_current_entry,
    hash_source,
    is_fully_hashed,
    load_fingerprint,
    load_into_cache,
    save_fingerprint,
)
from testbed.workload.datasets.user.dependencies import is_stale
from testbed.workload.datasets.user.fingerprint import Fingerprint

log = logging.getLogger(__name__)
_FETCHED = "fetched"
"""Key of a record whose data the user asked for with `testbed data get`."""
_MAX_REBUILDS = 3


def load_record(name: str) -> dict[str, Any]:
    """Return the record of the selected entry; empty if there is none."""
    entry = entries.find_entry(name)
    return _read_record(entry) if entry else {}


def _read_record(entry: str) -> dict[str, Any]:
    return cache.load_metadata(entry) or {}


def require_entry(name: str) -> tuple[str, dict[str, Any]]:
    """Return the selected entry and its record. The loader is called only if there is none for its source."""
    if not _has_source(name, record := load_record(name)):
        entries.select_entry(name, call_outside(_update, name, _has_source))
        record = load_record(name)
    return entries.find_entry(name), record


def refresh_custom(name: str) -> None:
    """Select the data that a loader returns now, or that a table holds now."""
    entries.select_entry(name, call_outside(_refresh, name))


def _refresh(name: str) -> str:
    if not is_code(name):
        return _update(name, _has_files)
    if POLICY.prefers_cache or name in (POLICY.called or ()):
        return _update(name, _has_source)
    try:
        entry = _update(name)
    except UserCodeError as error:  # a compute node may be offline
        entry = find_current_entry(name)
        if not entry or not _read_record(entry).get(_FETCHED):
            raise
        log.warning('%s; using the data from "testbed data get"', error)
        cache.update_metadata(entry, {CALL: _read_record(entry)[CALL] | {"source": hash_source(name)}})
        entries.hold_entry(name, entry)
    if POLICY.called is not None:
        POLICY.called.add(name)
    return entry


def fetch_custom(name: str) -> None:
    """Call a loader, and let its data stand in for calls that fail. As the user asked for this, it is not confined."""
    with allow_import_changes():
        cache.update_metadata(_update(name), {_FETCHED: True})


def match_digest(name: str, digest: str) -> None:
    """Call a loader on a cluster's worker unless its data has this digest. Only the client hashes all samples."""

    def is_usable(name: str, record: dict[str, Any]) -> bool:
        return _has_files(name, record) and record[CONTENT_HASH] == digest

    with allow_import_changes():
        _update(name, is_usable, hash_samples=False)


def refresh_edited(name: str) -> None:
    """Inspect a lazy dataset again if its code or its files have changed, since each run reads them anew."""
    for _ in range(_MAX_REBUILDS):  # a file may be saved again meanwhile
        if not load_record(name).get(METADATA, {}).get("lazy_size") or not find_changed_input(name):
            return
        _update(name)


def find_changed_input(name: str) -> str:
    """Name something on which the selected data depends, and that has changed since its loader was called."""
    fingerprint = _load_selected_fingerprint(name)
    return next(fingerprint.iter_changes(name), "") if fingerprint else ""


def list_loader_variables(name: str) -> set[str]:
    """Return the variables that a loader read, other than credentials."""
    fingerprint = _load_selected_fingerprint(name)
    return {key.removeprefix(KEY_PREFIX) for key in fingerprint.variables} if fingerprint else set()


def _load_selected_fingerprint(name: str) -> Fingerprint | None:
    entry = entries.find_entry(name)
    return load_fingerprint(entry) if entry else None


def _has_source(name: str, record: dict[str, Any]) -> bool:
    return bool(record) and record[CALL]["source"] == hash_source(name)


def _has_files(name: str, record: dict[str, Any]) -> bool:
    return _has_source(name, record) and not is_stale(record[CALL]["dependencies"])


def _update(
    name: str, is_usable: Callable[[str, dict[str, Any]], bool] | None = None, *, hash_samples: bool = True
) -> str:
    """Hold and return the selected entry if it is usable, and otherwise that of a new call."""
    if POLICY.forbids_calls and is_code(name):
        entry = find_current_entry(name) or next(iter(entries.list_entries(name)), "")
        if not entry:
            raise NotCachedError(f"{name} is not cached; call it with: {format_command('data', 'get', name)}")
    elif is_usable and is_usable(name, load_record(name)):
        entry = entries.find_entry(name)
    else:
        with cache.lock_dataset(entries.name_dataset(name)):
            if is_usable and is_usable(name, load_record(name)):  # another process has built it in the meantime
                entry = entries.find_entry(name)
            else:
                entry = _call(name, hash_samples)
            entries.hold_entry(name, entry)
            entries.prune_entries(name)
        return entry
    entries.hold_entry(name, entry)
    return entry


def _call(name: str, hash_samples: bool) -> str:
    """Return the entry of a new call, or the first draw of a loader that returns something else in every call."""
    known = _read_record(find_current_entry(name) or entries.name_dataset(name))
    if SAMPLE_HASHES in known and not is_fully_hashed(known):
        hash_samples = False  # it would fail again
    call = partial(call_workload_code, [name], load_into_cache, name, hash_samples=hash_samples)
    entry, earlier = call()
    if earlier in ("", entry) or cache.check_cache(earlier, ""):
        return entry
    if not _differ(entry, earlier):  # only one of the calls hashed all samples
        is_better = SAMPLE_HASHES not in _read_record(earlier) or is_fully_hashed(_read_record(entry))
        return entry if is_better else _keep_earlier(earlier, entry)
    stop_child()  # a seed may come from the process
    second, _ = call()
    if not _differ(entry, second):  # an input that cannot be observed has changed, such as a database
        return entry
    entries.delete_entry(cache.get_dataset_dir(entry))
    return _keep_earlier(earlier, second)


def _differ(first: str, second: str) -> bool:
    """Return whether two entries are known to have different samples."""
    old, new = _read_record(first), _read_record(second)
    old_hashes, new_hashes = old.get(SAMPLE_HASHES, {}), new.get(SAMPLE_HASHES, {})
    if any(old_hashes[split] != new_hashes[split] for split in old_hashes.keys() & new_hashes.keys()):
        return True
    return bool(old[ARRAYS_HASH] != new[ARRAYS_HASH])


def _keep_earlier(earlier: str, later: str) -> str:
    """Make an entry stand for a later call too, and delete that call's own."""
    cache.update_metadata(earlier, {CALL: _read_record(later)[CALL]})
    if fingerprint := load_fingerprint(later):
        save_fingerprint(earlier, fingerprint)
    if later != earlier:
        entries.delete_entry(cache.get_dataset_dir(later))
    return earlier
