"""Tracking of the files read by a custom dataset loader, for cache invalidation."""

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

from testbed.paths import PACKAGE, get_cache_dir
from testbed.spec.file_references import SYSTEM_DIRS, get_file_stamp, list_literals
from testbed.spec.user_code import find_source_files, import_file

_active_trackers: dict[object, set[str]] = {}


@contextmanager
def track_dependencies(name: str) -> Iterator[dict[str, str]]:
    """Track the paths that a dataset loader uses. The yielded dict is filled with their version stamps on exit.

    This covers opened files, listed directories and modules in the loader's directory. Native libraries bypass Python's
    audit events, so files named by string literals in those modules are included too.
    """
    _install_hook()
    stamps: dict[str, str] = {}
    sources, key = find_source_files(name)[:1], object()
    root = sources[0].parent if sources else Path.cwd()
    # Reimport user modules, which may have changed or may read data at import time.
    import_file.cache_clear()
    saved_modules = {module: sys.modules.pop(module) for module in _find_modules(root) if sources}
    paths = _active_trackers[key] = set()
    try:
        yield stamps
        sources += _find_modules(root).values() if sources else ()
    finally:
        del _active_trackers[key]
        sys.modules.update(saved_modules)
    for source in filter(Path.is_file, sources):
        literals = list_literals(source.name, source.read_bytes())
        candidates = [os.path.join(base, text) for text in literals for base in ("", root)]
        paths |= {str(source), *filter(os.path.isfile, candidates)}
    ignored = (*SYSTEM_DIRS, *_list_library_dirs(), f"{get_cache_dir()}/")
    stamps.update({path: _stamp_path(path) for path in sorted(paths) if not os.path.abspath(path).startswith(ignored)})


def is_stale(stamps: Mapping[str, str]) -> bool:
    """Return whether a tracked path has changed. Deleted paths do not invalidate the cache."""
    return any(_stamp_path(path) not in ("", stamp) for path, stamp in stamps.items())


def _stamp_path(path: str) -> str:
    with suppress(OSError, ValueError):
        return hashlib.sha256(repr(sorted(set(os.listdir(path)) - {"__pycache__"})).encode()).hexdigest()
    return get_file_stamp(path)


def _list_library_dirs() -> tuple[str, ...]:
    roots = (*site.getsitepackages(), site.getusersitepackages(), os.path.dirname(os.__file__), PACKAGE)
    return tuple(f"{root}/" for root in roots)


def _find_modules(root: Path) -> dict[str, Path]:
    """Return the source files of user modules imported from a directory, by module name."""
    libraries = _list_library_dirs()
    files = {name: str(getattr(module, "__dict__", {}).get("__file__")) for name, module in list(sys.modules.items())}
    return {
        name: Path(file)
        for name, file in files.items()
        if file.startswith(f"{root}/{name.partition('.')[0]}") and not file.startswith(libraries)
    }


@cache
def _install_hook() -> None:
    sys.addaudithook(_record_access)


def _record_access(event: str, args: tuple[Any, ...]) -> None:
    if not _active_trackers or event not in ("open", "os.listdir", "os.scandir", "sqlite3.connect"):
        return
    if isinstance(args[0], int) or (event == "open" and args[2] & os.O_WRONLY):
        return
    if "importlib" not in sys._getframe(1).f_code.co_filename:
        path = os.fsdecode(args[0] or ".")
        for paths in list(_active_trackers.values()):
            paths |= {path, os.path.abspath(path)}  # the working directory may differ next time
