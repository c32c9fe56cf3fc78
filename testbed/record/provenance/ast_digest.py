"""Digests of Python code that ignore comments, docstrings and formatting, as these cannot affect results."""

from __future__ import annotations

import ast
import hashlib
import os
import warnings
from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path
from typing import Any

LENGTH = 16
"""hexadecimal digits of a digest; the probability of a collision among a million digests is below 1e-7."""
_SILENT = ("ctx", "kind", "type_comment", "type_ignores")
"""Fields of the syntax tree that are redundant or have no effect."""


@lru_cache(maxsize=4096)
def code_digest(text: bytes) -> str:
    """Digest of a file's content. What is not valid Python is hashed byte by byte."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # about invalid escapes, which are reported when the file is run
        try:
            tree = "\n".join(_serialised(ast.parse(text)))
        except (SyntaxError, ValueError, RecursionError, MemoryError):
            return _digest(text)
    return _digest(tree.encode("utf-8", "surrogatepass"))


def combined_digest(files: Iterable[Path]) -> str:
    """One digest of many files, including their paths relative to their common folder."""
    digests = {str(file): code_digest(file.read_bytes()) for file in files}
    root = os.path.commonpath(digests) if digests else ""
    return _digest("".join(f"{os.path.relpath(name, root)} {digests[name]}\n" for name in sorted(digests)).encode())


def _digest(text: bytes) -> str:
    return hashlib.sha256(text).hexdigest()[:LENGTH]


def _serialised(node: ast.AST) -> Iterator[str]:
    """Serialise a syntax tree. Empty fields are left out, as later versions of Python add some."""
    yield type(node).__name__
    for name, value in ast.iter_fields(node):
        if isinstance(node, ast.Constant) and name == "value":
            yield f"{type(value).__name__} {value!r}"
        elif isinstance(value, list):
            if kept := [item for item in value if not _does_nothing(item)]:
                yield f"{name} {len(kept)}"
                for item in kept:
                    yield from _serialised(item) if isinstance(item, ast.AST) else (repr(item),)
        elif isinstance(value, ast.AST) and name not in _SILENT:
            yield name
            yield from _serialised(value)
        elif value is not None and name not in _SILENT:
            yield f"{name} {value!r}"


def _does_nothing(statement: Any) -> bool:
    """Whether a statement is a docstring, any other lone string, or `pass`, which a docstring may replace."""
    is_text = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
    return isinstance(statement, ast.Pass) or (is_text and isinstance(statement.value.value, str))
