"""Files named in another file: paths are relative to the folder of the file that names them."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from testbed.spec.parsing.diagnostics import SpecError, from_other_file, shown

T = TypeVar("T")


def is_file(path: Path) -> bool:
    """`Path.is_file`, but False where that raises, as for a name that is too long."""
    return os.path.isfile(path)


def read_relative(value: Any, folder: Path | None, read: Callable[[Path], T], what: str) -> T:
    """Return `read` of the file at a path relative to `folder`; if there is none, the error says to write `what`."""
    here = folder or Path()
    if not isinstance(value, str) or not is_file(here / value):
        raise ValueError(f"{shown(value)} is not a file; write {what} relative to {here.resolve()}.")
    try:
        return read(here / value)
    except SpecError as error:
        raise from_other_file(error) from None
