"""Tracks the files that a custom dataset function reads, so that its cached arrays can be refreshed."""

from __future__ import annotations

import hashlib
import os
import site
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any

from testbed.paths import PACKAGE, cache_folder
from testbed.spec.file_references import SYSTEM_FOLDERS, list_literals, stamp_file
from testbed.spec.user_code import code_files, module_of_file

_recording: dict[object, set[str]] = {}


@contextmanager
def track_dependencies(name: str) -> Iterator[dict[str, str]]:
    """Yield a mapping that, after the body has called the dataset function, holds a stamp for each path it used.

    These are the files that Python opened, the folders that it listed, and the modules beside the function's file.
    Native libraries bypass Python's audit events, so files named by string literals in that code count as well.
    """
    _install_hook()
    stamps: dict[str, str] = {}
    sources, key = code_files(name)[:1], object()
    folder = sources[0].parent if sources else Path.cwd()
    # Import the user's modules afresh, as they may have changed or may read data when they are imported.
    module_of_file.cache_clear()
    imported = {module: sys.modules.pop(module) for module in _find_modules(folder)}
    paths = _recording[key] = set()
    try:
        yield stamps
        sources += _find_modules(folder).values()
    finally:
        del _recording[key]
        sys.modules.update(imported)
    for source in filter(Path.is_file, sources):
        named = [
            os.path.join(base, text)
            for text in list_literals(source.name, source.read_bytes())
            for base in ("", folder)
        ]
        paths |= {str(source), *filter(os.path.isfile, named)}
    ignored = (*SYSTEM_FOLDERS, *_list_library_folders(), f"{cache_folder()}/")
    stamps.update({path: _stamp(path) for path in sorted(paths) if not os.path.abspath(path).startswith(ignored)})


def have_changed(stamps: Mapping[str, str]) -> bool:
    """Return whether a tracked path has changed. One that no longer exists leaves the cached arrays usable."""
    return any(_stamp(path) not in ("", stamp) for path, stamp in stamps.items())


def _stamp(path: str) -> str:
    with suppress(OSError, ValueError):
        return hashlib.sha256(repr(sorted(set(os.listdir(path)) - {"__pycache__"})).encode()).hexdigest()
    return stamp_file(path)


def _list_library_folders() -> tuple[str, ...]:
    folders = (*site.getsitepackages(), site.getusersitepackages(), os.path.dirname(os.__file__), PACKAGE)
    return tuple(f"{folder}/" for folder in folders)


def _find_modules(folder: Path) -> dict[str, Path]:
    """Return the files of the user's modules that were imported from a folder, by module name."""
    libraries = _list_library_folders()
    files = {name: str(getattr(module, "__dict__", {}).get("__file__")) for name, module in list(sys.modules.items())}
    return {
        name: Path(file)
        for name, file in files.items()
        if file.startswith(f"{folder}/{name.partition('.')[0]}") and not file.startswith(libraries)
    }


@cache
def _install_hook() -> None:
    sys.addaudithook(_record_access)


def _record_access(event: str, arguments: tuple[Any, ...]) -> None:
    if not _recording or event not in ("open", "os.listdir", "os.scandir", "sqlite3.connect"):
        return
    if isinstance(arguments[0], int) or (event == "open" and arguments[2] & os.O_WRONLY):
        return
    if "importlib" not in sys._getframe(1).f_code.co_filename:
        path = os.fsdecode(arguments[0] or ".")
        for paths in list(_recording.values()):
            paths |= {path, os.path.abspath(path)}  # a relative path may name another file in the next command
