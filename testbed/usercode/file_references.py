"""Discovery of the files that custom code references, and cheap change detection."""

import ast
import os
import shlex
import warnings
from collections.abc import Iterable
from pathlib import Path

SYSTEM_DIRS = ("/proc/", "/sys/", "/dev/", "/etc/")
"""System directories, which never contain input data."""


def list_literals(name: str, source: bytes) -> list[str]:
    """Return the string literals of a Python file or the tokens of a shell script; empty for other files."""
    try:
        if name.endswith(".py"):
            with warnings.catch_warnings(action="ignore"):
                nodes = ast.walk(ast.parse(source))
            return [node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]
        return shlex.split(source.decode(), comments=True) if name.endswith(".sh") else []
    except SyntaxError, ValueError, RecursionError:
        return []


def get_file_stamp(path: Path | str) -> str:
    """Return a string that changes whenever a file is written or replaced; empty if it does not exist."""
    try:
        status = os.stat(path)
    except OSError, ValueError:
        return ""
    return f"{status.st_size}-{status.st_mtime_ns}-{status.st_ctime_ns}"


def read_sources(files: Iterable[Path]) -> bytes:
    """Concatenate the contents of the existing files, for hashing."""
    return b"".join(file.read_bytes() for file in files if file.is_file())
