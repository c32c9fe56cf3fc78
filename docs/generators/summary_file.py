"""The JSON files in which benchmarks store their published results."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from testbed.errors import UserError


def read_summary[T](path: Path, parse: Callable[[Any], T]) -> T:
    """Read a file, and convert the decoded JSON with `parse`.

    Raises:
        UserError: If the file is missing or invalid.
    """
    try:
        return parse(json.loads(path.read_text()))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UserError(f"{path} is not a valid summary; restore it from git ({error})") from None
