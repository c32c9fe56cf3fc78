"""The cache of pickled objects."""

import os
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from testbed.system.atomic_write import replace_atomically
from testbed.usercode.objects.identity import hash_objects
from testbed.usercode.objects.pickling import ObjectPickler

MAX_IDLE_TIME = 30 * 86_400
"""Seconds after which unused objects are deleted."""


class _StablePickler(ObjectPickler):
    """Pickler that identifies a class without source, such as a named tuple, by its contents.

    cloudpickle loads one class for each ID, but draws the IDs at random. The cached data of an earlier kernel would
    therefore have another class than an algorithm that was edited since.
    """

    def reducer_override(self, value: Any) -> Any:
        reduced = super().reducer_override(value)
        if reduced is NotImplemented or not isinstance(value, type) or value.__module__ == "builtins":
            return reduced
        scan = ObjectPickler(lambda data: None, self._is_exported)
        scan.dump(value)
        if any(scan.definitions.values()):  # the digest would not cover their source
            return reduced
        create, (*arguments, _, extra), *rest = reduced
        return create, (*arguments, hash_objects([value], self._is_exported), extra), *rest


def store_objects(path: Path, values: Iterable[Any], is_exported: Callable[[Any], bool]) -> None:
    """Pickle objects to the file that is named after their digest, unless it exists, and delete long unused files."""
    if path.is_file():
        os.utime(path)
        return
    with replace_atomically(path) as temp_path:
        temp_path.touch(0o600)  # an object may hold private data or a credential
        with temp_path.open("wb") as file:
            pickler = _StablePickler(file.write, is_exported)
            for value in values:
                pickler.dump(value)
    for other in path.parent.iterdir():
        with suppress(OSError):
            status = other.stat()
            if max(status.st_atime, status.st_mtime) < time.time() - MAX_IDLE_TIME:
                other.unlink()
