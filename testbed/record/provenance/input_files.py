"""Digests of the data files referenced by a run's programs or custom model."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from testbed.record.provenance.ast_digest import DIGEST_LENGTH, hash_code
from testbed.record.provenance.user_code import find_function_files, find_program_files, read_with_imports
from testbed.spec.file_references import SYSTEM_DIRS, get_file_stamp, list_literals
from testbed.spec.run import RunSpec

INPUT_PREFIX = "input:"
"""Prefix of an input's provenance key."""


def find_inputs(run: RunSpec) -> dict[str, Path]:
    """Return the paths referenced by program arguments and by string literals in scripts, by provenance key."""
    if run.algorithm.programs:
        root, scripts = Path(run.algorithm.folder), find_program_files(run.algorithm)
    else:
        scripts = find_function_files(run)
        root = scripts[0].parent if scripts else Path()
    arguments = [token for program in run.algorithm.programs for token in program.argv]
    sources = [source for script in scripts for source in read_with_imports(script).items()]
    literals = [text for source in sources for text in list_literals(*source)]
    checkpoint = Path(run.workload.checkpoint)
    inputs = {f"{INPUT_PREFIX}{checkpoint.name}": checkpoint} if checkpoint.is_file() else {}
    for token in (*arguments, *literals):
        for name in (token, token.partition("=")[2]):
            path = Path(os.path.normpath(root / name))
            is_data_file = os.path.isfile(path) and not (path in scripts and path.suffix in (".py", ".sh"))
            is_data_dir = token in arguments and root in path.parents and os.path.isdir(path)
            if (is_data_file or is_data_dir) and not str(path).startswith(SYSTEM_DIRS):
                inputs[f"{INPUT_PREFIX}{os.path.normpath(name)}"] = path
    return inputs


def hash_inputs(run: RunSpec) -> dict[str, str]:
    """Return the digest of each readable input, by provenance key."""
    digests = {}
    for key, path in find_inputs(run).items():
        with suppress(OSError):
            files = [
                (str(file.relative_to(path)), _hash_file(file, get_file_stamp(file))) for file in _list_files(path)
            ]
            digests[key] = _hash_value(files)
    return digests


def stamp_inputs(run: RunSpec) -> dict[str, dict[str, str]]:
    """Return the path and state of each input at the start of a run, for `drop_outputs`."""
    return {key: {"path": str(path), "stamp": _stamp(path)} for key, path in find_inputs(run).items()}


def drop_outputs(environment: Mapping[str, Any]) -> dict[str, Any]:
    """Return the content of `env.json` without the candidate inputs that were written during the run.

    These files are outputs, such as checkpoints and logs, and would otherwise make every run stale.
    """
    code = dict(environment["code"])
    for key, state in environment["input_stamps"].items():
        path = Path(state["path"])
        if path.suffix != ".py" and _stamp(path) != state["stamp"]:
            code.pop(key, None)
            code.pop(path.name, None)  # small files in a command are also recorded as its source
    return {key: value for key, value in environment.items() if key != "input_stamps"} | {"code": code}


def _list_files(path: Path) -> list[Path]:
    if not path.is_dir():
        return [path]
    files = []
    for parent, dirs, names in os.walk(path):
        dirs[:] = [name for name in dirs if not name.startswith((".", "__pycache__"))]
        files += [Path(parent, name) for name in names if not name.startswith(".")]
    return sorted(filter(os.path.isfile, files))


def _stamp(path: Path) -> str:
    return _hash_value([get_file_stamp(file) for file in _list_files(path)])


def _hash_value(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:DIGEST_LENGTH]


@cache
def _hash_file(file: Path, stamp: str) -> str:
    """Hash a file's content. `stamp` only serves as the cache key."""
    if file.suffix == ".py":
        return hash_code(file.read_bytes())
    with file.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()
