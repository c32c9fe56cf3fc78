"""The globals of a loader's files, which are compared before and after its call."""

import hashlib
import pickle
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cached_property
from inspect import isfunction, ismodule, isroutine, unwrap
from pathlib import Path
from types import SimpleNamespace
from typing import Any

MAX_BYTES = 10_000_000
MAX_OBJECTS = 50_000
"""Limits of a value that is compared."""
MAX_MEMBERS = 100
MAX_DEPTH = 3
"""Limits of the keys and attributes that are compared one by one."""


class _Hasher(pickle.Pickler):
    """Pickler that computes a digest, and raises `OverflowError` for a large value."""

    def __init__(self) -> None:
        self.hash = hashlib.sha256()
        self._num_bytes = 0
        self._num_objects = 0
        super().__init__(SimpleNamespace(write=self._write), pickle.HIGHEST_PROTOCOL)
        self.fast = True  # otherwise, the output depends on which equal objects are identical

    def _write(self, data: Any) -> None:
        data = pickle.PickleBuffer(data).raw()
        self._num_bytes += len(data)
        if self._num_bytes > MAX_BYTES:
            raise OverflowError
        self.hash.update(data)

    def persistent_id(self, value: Any) -> str | None:
        kind = type(value)
        self._num_objects += 1
        if self._num_objects > MAX_OBJECTS or (hasattr(kind, "nbytes") and value.nbytes > MAX_BYTES):
            raise OverflowError
        if hasattr(kind, "get_vocab") and kind.__module__.startswith("transformers."):
            return str(len(value))  # every call of a tokeniser stores its options
        if hasattr(kind, "untyped_storage"):  # the pickle of a tensor contains its address
            self._write(value.detach().cpu().numpy().tobytes())
            return str(value.shape)
        if isfunction(value) or ismodule(value) or isinstance(value, type):
            return value.__name__
        return None


@contextmanager
def watch_globals(function: Any, files: Iterable[Path], changes: dict[str, bool]) -> Iterator[None]:
    """Record in `changes` each global that the block changes, and whether it changes each of its members.

    A member has a dotted name, such as `CONFIG.mean`.
    """
    namespaces = _find_namespaces(function, {str(file) for file in files})
    states = [_hash_namespace(namespace) for namespace in namespaces]
    yield
    for namespace, before in zip(namespaces, states, strict=True):
        after = _hash_namespace(namespace)
        changed = [name for name in before | after if before.get(name) != after.get(name)]
        roots = {name.partition(".")[0] for name in changed}
        for name in before | after:
            if name.partition(".")[0] in roots:
                changes[name] = any(f"{other}.".startswith(f"{name}.") for other in changed)


def _find_namespaces(function: Any, files: set[str]) -> list[dict[str, Any]]:
    """Return the globals of those `files` that a function can reach."""
    found: dict[str, dict[str, Any]] = {}
    pending = [function]
    while pending:
        value = pending.pop()
        with suppress(Exception):  # not a module or a function
            if isinstance(value, type):
                pending += filter(isroutine, vars(value).values())
            elif ismodule(value) or isroutine(value):
                namespace = vars(value) if ismodule(value) else unwrap(value).__globals__
                if namespace["__file__"] in files - found.keys():
                    found[namespace["__file__"]] = namespace
                    pending += namespace.values()
    return list(found.values())


def _hash_namespace(namespace: dict[str, Any]) -> dict[str, str]:
    with warnings.catch_warnings(action="ignore"):
        return dict(_hash_members(namespace, "", MAX_DEPTH))


def _hash_members(members: Mapping[Any, Any], prefix: str, depth: int) -> Iterator[tuple[str, str]]:
    for key, value in list(members.items()):
        if not isinstance(key, str) or key.startswith("__"):
            continue
        with suppress(Exception):  # any attribute may run user code
            yield prefix + key, str(id(value)) if isfunction(value) else _hash_value(value)
            if depth > 1 and not ismodule(value) and len(inner := _get_members(value)) <= MAX_MEMBERS:
                yield from _hash_members(inner, f"{prefix}{key}.", depth - 1)


def _get_members(value: Any) -> Mapping[Any, Any]:
    """Return the parts of a value that code can read without depending on the others."""
    kind = type(value)
    if kind.__module__.startswith(("logging", "transformers.")):  # their attributes include caches
        return {}
    if isinstance(value, dict):
        return value
    if isinstance(value, type):
        return vars(value)
    if isinstance(value, list):
        return {"shape": len(value)}
    if hasattr(kind, "shape") and hasattr(kind, "__array__"):
        columns = list(getattr(value, "columns", ()))[: MAX_MEMBERS - 1]
        return {"shape": value.shape} | {name: value[name] for name in columns}
    names = [*getattr(value, "__dict__", ()), *getattr(kind, "__slots__", ())]
    members = {name: getattr(value, name, None) for name in names if not name.startswith("_")}
    return members | {name: None for name, item in vars(kind).items() if isinstance(item, cached_property)}


def _hash_value(value: Any) -> str:
    """Return a digest, which is empty for a value that is large or cannot be pickled."""
    hasher = _Hasher()
    try:
        hasher.dump(value)
    except Exception:
        return ""
    return hasher.hash.hexdigest()
