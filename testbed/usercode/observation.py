"""Observation of what user code imports and opens while the host loads or tries it.

Observations are cached by source file and by the digest of its code. Any process can therefore build a manifest without
executing user code, and an edit discards what the old version did. Guests never observe, as that could alter virtual
time.
"""

import hashlib
import json
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from types import FrameType
from typing import Any, Literal

from testbed.paths import PACKAGE, get_cache_dir
from testbed.usercode.ast_digest import hash_file
from testbed.usercode.file_references import SYSTEM_DIRS, get_file_stamp
from testbed.usercode.search import is_library_path

type Kind = Literal["import", "read", "write", "variable", "search_path"]
_IGNORED_DIRS = (*SYSTEM_DIRS, "/run/", "/usr/lib/", "/usr/share/")
_ACCESS_EVENTS = ("open", "os.listdir", "os.scandir", "sqlite3.connect")
_OWN_DIR = f"{PACKAGE}/usercode/"


@dataclass
class Observations:
    """What the code in one source file was seen to do."""

    imports: set[str] = field(default_factory=set)
    reads: set[str] = field(default_factory=set)
    writes: set[str] = field(default_factory=set)
    variables: set[str] = field(default_factory=set)
    search_path: list[str] = field(default_factory=list)
    """Directories that it imported from, the most recent first."""

    def add(self, kind: Kind, value: str) -> bool:
        """Add an observation, and return whether it is new."""
        if kind == "search_path":
            previous = self.search_path
            self.search_path = list(dict.fromkeys([*value.split("\0"), *previous]))
            return self.search_path != previous
        values = {"import": self.imports, "read": self.reads, "write": self.writes, "variable": self.variables}[kind]
        is_new = value not in values
        values.add(value)
        return is_new


@dataclass
class _Observer:
    """The state of observation in this process."""

    is_active: bool = False
    reads_data: bool = False
    """Whether functions that open files are reading a dataset, which is identified by its content instead."""
    accessed: set[str] = field(default_factory=set)
    known: dict[Path, Observations] = field(default_factory=dict)
    """Content of the cache files that were consulted."""


_observer = _Observer()
_stamps: dict[str, str] = {}
"""State of each file when the loaded code executed or read it. It is empty for code that was loaded unobserved."""
_values: dict[bytes, bytes | None] = {}
"""The variables that the loaded code has read, with their values when it last returned."""


def read_observations(file: Path) -> Observations:
    """Return the cached observations of the current version of a source file."""
    observations = Observations()
    with suppress(OSError):
        for line in _get_cache_file(file).read_bytes().splitlines():
            with suppress(ValueError, TypeError, KeyError):  # an interrupted write
                observations.add(*json.loads(line))
    return observations


def _get_cache_file(file: Path) -> Path:
    key = os.fsencode(f"{os.path.abspath(file)} {hash_file(file)}")
    return get_cache_dir() / "observations" / f"{hashlib.sha256(key).hexdigest()[:16]}.jsonl"


@contextmanager
def record_accesses() -> Iterator[set[str]]:
    """Observe user code in the block. The yielded set receives every path that any code reads or lists."""
    _install_hook()
    previous = vars(_observer).copy()
    vars(_observer).update(vars(_Observer(is_active=True)))
    try:
        yield _observer.accessed
    finally:
        vars(_observer).update(previous)
        _values.update({name: os.environb.get(name) for name in _values})


@contextmanager
def ignore_data_files() -> Iterator[None]:
    """Do not attribute the files that functions open in the block to their code, which may define a model too."""
    previous = _observer.reads_data
    _observer.reads_data = True
    try:
        yield
    finally:
        _observer.reads_data = previous


def note_source(file: str) -> None:
    """Note that a source file is about to be executed."""
    _stamps[file] = _stamp(file) if _observer.is_active else ""


def note_import(module: str) -> None:
    """Note that the calling user code imports a module, possibly by a computed name."""
    if _observer.is_active and (frame := _find_responsible_frame()):
        _store(frame.f_code.co_filename, "import", module)


def note_variable(name: str, caller: str) -> tuple[str, bool]:
    """Note that user code reads a variable. Return the responsible file, and whether it does so for a dataset."""
    frame = _find_responsible_frame()
    source = frame.f_code.co_filename if frame and name != "*" else caller
    is_data = _observer.reads_data and not (frame and frame.f_code.co_name == "<module>")
    if _observer.is_active and frame and not is_data:
        _values.setdefault(os.fsencode(name), os.environb.get(os.fsencode(name)))
        _store(source, "variable", name)
    return source, is_data


def note_search_path(file: Path, directories: Sequence[str]) -> None:
    """Note the directories from which a referenced file imports."""
    if _observer.is_active and directories:
        _store(str(file), "search_path", "\0".join(directories))


def note_inputs(source: Path, inputs: Sequence[Path]) -> None:
    """Note the files that a source file was seen to read on another machine."""
    with record_accesses():
        for path in inputs:
            _store(str(source), "read", str(path))


def is_loaded_code_current() -> bool:
    """Return whether all loaded code was observed, and neither it nor what it read has changed since."""
    if any(os.environb.get(name) != value for name, value in _values.items()):
        return False
    return all(_stamp(path) == stamp for path, stamp in _stamps.items())


def forget_loaded_code() -> None:
    """Forget which files were loaded."""
    _stamps.clear()
    _values.clear()


def _stamp(path: str) -> str:
    return f"{get_file_stamp(path)} {get_cache_dir()}"  # another cache lacks the observations


def _store(source: str, kind: Kind, value: str) -> None:
    """Append an observation to the cache at once, because a smoke test ends without clean-up."""
    _observer.is_active = False  # the cache's own files are of no interest
    try:
        with suppress(OSError):  # the static scan remains
            cache_file = _get_cache_file(Path(source))
            if cache_file not in _observer.known:
                _observer.known[cache_file] = read_observations(Path(source))
            if _observer.known[cache_file].add(kind, value):
                cache_file.parent.mkdir(parents=True, exist_ok=True)
                with cache_file.open("a") as stream:
                    stream.write(json.dumps([kind, value]) + "\n")
    finally:
        _observer.is_active = True


@cache
def _install_hook() -> None:
    sys.addaudithook(_audit)


def _audit(event: str, args: tuple[Any, ...]) -> None:
    if not _observer.is_active:
        return
    if event == "exec":  # runpy and spec_from_file_location bypass the loader
        file = getattr(args[0], "co_filename", "")
        if file.endswith(".py") and file not in _stamps:
            _note_file("read", os.path.abspath(file), is_code=True)
        return
    if event not in _ACCESS_EVENTS or not isinstance(args[0], (str, bytes, os.PathLike, type(None))):
        return
    caller = sys._getframe(1).f_code.co_filename
    if caller.startswith(("<frozen importlib", "<frozen zipimport", _OWN_DIR)):
        return
    path = os.fsdecode(args[0] or ".")
    if event == "open" and args[2] & (os.O_WRONLY | os.O_CREAT):
        _note_file("write", os.path.abspath(path))
        return
    _observer.accessed |= {path, os.path.abspath(path)}  # the working directory may differ next time
    if os.path.isfile(path) and not caller.endswith("/tokenize.py"):  # which reads sources for tracebacks
        _note_file("read", os.path.abspath(path))


def _note_file(kind: Kind, path: str, is_code: bool = False) -> None:
    if path.startswith(_IGNORED_DIRS) or is_library_path(path):
        return
    frame = _find_responsible_frame()
    if frame is None or (_observer.reads_data and not is_code and frame.f_code.co_name != "<module>"):
        return
    if kind == "read":
        _stamps.setdefault(path, _stamp(path))
    _store(frame.f_code.co_filename, kind, path)


def _find_responsible_frame() -> FrameType | None:
    """Return the frame of the user code that causes the current call, or None if the testbed or a library does.

    This is the outermost one up to an import or a call by the testbed. A file that a shared helper opens thus belongs
    to the helper's caller alone.
    """
    responsible = None
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        file = frame.f_code.co_filename
        if file in _stamps:
            responsible = frame
        elif file.startswith(f"{PACKAGE}/") and not file.startswith(_OWN_DIR):
            break
        if frame.f_code.co_name == "<module>":
            break
        frame = frame.f_back
    return responsible
