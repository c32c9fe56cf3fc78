"""Data sets of the user's own: returned by a function that is called once, then cached like any other.

    def load():
        return {"train_inputs": ..., "train_labels": ..., "test_inputs": ..., "test_labels": ...}

A text needs no function: `./mine.txt:characters` is what `testbed.workload.datasets.char_lm` makes of it.

The function may also return `train_groups` and `test_groups`, the group that each sample comes from. The accepted
arrays are defined in `testbed.workload.datasets.validation`.
"""

from __future__ import annotations

import hashlib
from functools import partial
from pathlib import Path
from typing import Any

from testbed.spec.serialisation import from_plain, to_plain
from testbed.spec.user_code import CannotUse, call, code_files, text_of
from testbed.workload.datasets.base import Array, Data, Kind, Source
from testbed.workload.datasets.cache import build_lock, cache_fault, hash_arrays, load_arrays, load_facts, save_arrays
from testbed.workload.datasets.char_lm import read_characters
from testbed.workload.datasets.dependencies import have_changed, track_dependencies
from testbed.workload.datasets.validation import Facts, check_arrays


def own_source(name: str) -> Source:
    """The data set returned by `file.py:function` or `module:function`; CannotUse if it is none.

    The function is called again if its file has changed, or by `refresh_own` and `get_own`.
    """
    cache_name = _cache_name(name)
    if (stored := _cached(name)) is None:
        with build_lock(cache_name):
            stored = _cached(name) or _build(name)  # another process may have built it while this one waited
    facts, remedy = from_plain(Facts, stored["facts"]), f"get it with: testbed data get {name}"
    return Source(
        Kind(facts.kind), facts.shape, facts.classes, facts.samples, partial(_read, cache_name, remedy, facts),
        partial(cache_fault, cache_name, remedy), rarest=facts.rarest, groups=facts.groups, about="your own",
    )  # fmt: skip


def refresh_own(name: str) -> None:
    """Call the function unless its cached arrays are up to date with its code and with the files that it read."""

    def is_current() -> bool:
        facts = _cached(name) or {}
        return "dependencies" in facts and not have_changed(facts["dependencies"])

    if not is_current():
        with build_lock(_cache_name(name)):
            if not is_current():
                _build(name)


def get_own(name: str) -> None:
    """Call the function again, as the data that it reads may have changed."""
    with build_lock(_cache_name(name)):
        _build(name)


def own_content(name: str) -> str:
    """Digest of the arrays that the function returned."""
    return str((load_facts(_cache_name(name)) or {}).get("content", ""))


def _read(cache_name: str, remedy: str, facts: Facts) -> Data:
    scale = 255 if facts.kind == Kind.IMAGE else 1
    return Data(**load_arrays(cache_name, remedy), scale=scale, mean=facts.mean, deviation=facts.deviation)


def _cache_name(name: str) -> str:
    return f"{name.rpartition(':')[2]}-{hashlib.sha256(name.encode()).hexdigest()[:16]}"


def _cached(name: str) -> dict[str, Any] | None:
    """Facts of the cached data set; None if it is missing or its source has changed."""
    facts = load_facts(_cache_name(name))
    return facts if facts and facts["text"] == _source_digest(name) else None


def _source_digest(name: str) -> str:
    """Digest of the function's file, and of the package that it belongs to."""
    return hashlib.sha256(text_of(code_files(name))).hexdigest()


def _called(name: str) -> object:
    return call(name, f"calling {name.rpartition(':')[2]}")


def _characters(where: str, reading: str) -> dict[str, Array]:
    if reading != "characters":
        raise CannotUse(f"{where}:{reading}: a text is read as characters; write {where}:characters")
    try:
        return read_characters(Path(where))
    except ValueError as error:
        raise CannotUse(f"{where}: {error}; name another text") from None


def _build(name: str) -> dict[str, Any]:
    where, _, function = name.rpartition(":")
    with track_dependencies(name) as dependencies:
        text, given = _source_digest(name), _characters(where, function) if where.endswith(".txt") else _called(name)
    try:
        arrays, facts = check_arrays(given)
    except ValueError as error:
        raise CannotUse(f"{name}: {error}") from None
    record = {"facts": to_plain(facts), "text": text, "content": hash_arrays(arrays), "dependencies": dependencies}
    save_arrays(_cache_name(name), arrays, record)
    return record
