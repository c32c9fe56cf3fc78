"""Optional JSON files in a results directory."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from testbed.errors import UserError
from testbed.paths import path_exists
from testbed.spec.serialisation import serialise
from testbed.system.atomic_write import write_atomically


def read_json(path: Path) -> dict[str, Any]:
    """Read a JSON object, or return an empty dict if the file is missing or corrupt."""
    try:
        content = json.loads(path.read_text(encoding="utf-8"))
    except OSError, ValueError:
        return {}
    return content if isinstance(content, dict) else {}


def write_optional[T](path: Path, value: T, default: T) -> None:
    """Store a value atomically, or remove the file if the value equals `default`.

    A file that already holds the value is left untouched.
    """
    if value == default:
        path.unlink(missing_ok=True)
        return
    text = json.dumps(serialise(value), indent=1) + "\n"
    if not path.is_file() or path.read_bytes() != text.encode():
        write_atomically(path, text)


def read_optional[T](path: Path, parse: Callable[[Any], T], default: T, fix: str = "run: testbed report FILE") -> T:
    """Read a value that `write_optional` stored.

    Args:
        path: The file.
        parse: Converts the decoded JSON to the value.
        default: The value if there is no file.
        fix: How the user recreates the file after removing it.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    if not path_exists(path):
        return default
    try:
        return parse(json.loads(path.read_text(encoding="utf-8")))
    except OSError, ValueError, TypeError, KeyError, AttributeError:
        raise UserError(f"{path} is corrupt or incompatible; remove it and {fix}") from None
