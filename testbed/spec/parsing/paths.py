"""Loading of files referenced by relative path from another file."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from testbed.spec.parsing.diagnostics import SpecError, quote, wrap_spec_error


def is_file(path: Path) -> bool:
    """Return whether `path` is a regular file. Unlike `Path.is_file`, never raise, even for overlong names."""
    return os.path.isfile(path)


def read_relative[T](value: Any, base_dir: Path | None, read: Callable[[Path], T], kind: str) -> T:
    """Call `read` on the path `value`, relative to `base_dir`. `kind` describes the file in error messages."""
    base_dir = base_dir or Path()
    if not isinstance(value, str) or not is_file(base_dir / value):
        raise ValueError(f"no such file: {quote(value)}; expected {kind}, relative to {base_dir.resolve()}.")
    try:
        return read(base_dir / value)
    except SpecError as error:
        raise wrap_spec_error(error) from None
