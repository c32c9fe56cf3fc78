"""The search for a loader's writes, which the comparison of its globals replaced."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from testbed.usercode.reference import Reference
from testbed.workload.datasets.registry import get_lost_globals


class GlobalWrite(NamedTuple):
    """A global that a loader changes. Its line is no longer known, and is 0."""

    name: str
    file: Path
    line: int
    reader: str


def find_global_write(loader: str, readers: list[str]) -> GlobalWrite | None:
    """Return a global that a loader changes and one of `readers` uses."""
    for name, reader in get_lost_globals(loader, readers).items():
        return GlobalWrite(name, Reference.parse(loader).find_file() or Path(), 0, reader)
    return None
