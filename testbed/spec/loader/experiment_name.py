"""Names of experiments, which also name their results directories."""

import re
import unicodedata
from pathlib import Path

from testbed.spec.parsing.diagnostics import (
    quote,
)
from testbed.spec.parsing.directory_names import is_valid_name
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.yaml_loader import read_yaml

_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}")
_NAME_RULE = 'use up to 64 letters, digits, ".", "_" and "-", and do not start with "." or "-".'


def validate_name(name: str) -> str:
    """Return `name`, or raise ValueError if it cannot name an experiment."""
    if not is_valid_name(name, _NAME):
        raise ValueError(f"invalid experiment name {quote(name)}; {_NAME_RULE}")
    return name


def derive_name(path: Path) -> str:
    """Derive an experiment name from a file name: "experiment copy (1).yaml" gives "experiment-copy-1".

    Accents are removed if the result is ASCII. Other scripts are preserved.

    Raises:
        SpecError: If the file name has no letters or digits, or is too long.
    """
    if _NAME.fullmatch(path.stem):
        return path.stem
    stem = unicodedata.normalize("NFKD", path.stem)
    stem = "".join(letter for letter in stem if not unicodedata.combining(letter))
    name = re.sub(r"[^\w.]+", "-", stem).strip("-.")
    if _NAME.fullmatch(name):
        return name
    letters = (c if c in "._" or unicodedata.category(c)[0] in "LMN" else " " for c in path.stem)
    name = unicodedata.normalize("NFC", "-".join("".join(letters).split()).strip("-."))
    if is_valid_name(name, _NAME):
        return name
    problem = f"cannot derive an experiment name from {quote(path.stem)}"
    raise file_error(path, None, f'{problem}; rename the file or add e.g. "name: first".')


def read_name(file: Path) -> str:
    """Return the name of the experiment in a file, without validating it or importing the user's code."""
    content = read_yaml(file).value
    if isinstance(content, dict) and content.get("name"):
        return str(content["name"])
    return derive_name(file)
