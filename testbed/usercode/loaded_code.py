"""The versions of the user's modules and datasets that a process has loaded.

A file can be edited during a command, so each process that computes for a run logs what it really loads.
"""

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from testbed.usercode.ast_digest import hash_code
from testbed.usercode.inputs.variables import forget_reads, start_variable_log, stop_variable_log

VERSION_LOG = ".versions.jsonl"
"""File of an unfinished run. Each line has the real path of a module or the name of a dataset, and a digest."""

_sources: set[tuple[str, bytes]] = set()
_run_dirs: set[Path] = set()
"""The runs that this process serves. They share its modules."""


def start_version_log(run_dir: Path) -> None:
    """Log for a run the code that is loaded, and whatever this process and its forks load from now on."""
    _run_dirs.add(run_dir)
    start_variable_log(run_dir)
    write_versions(run_dir, [_describe_source(*source) for source in _sources])


def stop_version_log(run_dir: Path) -> None:
    """Log nothing more for a run."""
    _run_dirs.discard(run_dir)
    stop_variable_log(run_dir)


def note_code(path: str, text: bytes) -> None:
    """Note the text of a module that is about to be executed."""
    _sources.add((path, text))
    if _run_dirs:
        note_version(*_describe_source(path, text))


def note_version(name: str, digest: str) -> None:
    """Log a version for the runs that this process serves."""
    for run_dir in _run_dirs:
        write_versions(run_dir, [(name, digest)])


def _describe_source(path: str, text: bytes) -> tuple[str, str]:
    return os.path.realpath(path), hash_code(text)


def list_edited_code() -> list[str]:
    """Return the files whose code has changed since it was loaded."""
    edited = []
    for path, text in _sources:
        with suppress(OSError):
            current = Path(path).read_bytes()
            if current != text and hash_code(current) != hash_code(text):
                edited.append(path)
    return edited


def forget_code() -> None:
    """Note that all user code was unloaded."""
    _sources.clear()
    forget_reads()


def write_versions(run_dir: Path, versions: Iterable[tuple[str, str]]) -> None:
    """Append names and digests to a run's log. A run that has ended has no log, nor has one without user code."""
    with suppress(FileNotFoundError), open(os.open(run_dir / VERSION_LOG, os.O_WRONLY | os.O_APPEND), "wb", 0) as log:
        for version in versions:
            log.write(json.dumps(version).encode() + b"\n")


def read_versions(run_dir: Path) -> dict[str, set[str]]:
    """Return the digests in a run's log, by name."""
    versions: dict[str, set[str]] = {}
    with suppress(FileNotFoundError):
        for line in (run_dir / VERSION_LOG).read_bytes().split(b"\n")[:-1]:
            name, digest = json.loads(line)
            versions.setdefault(name, set()).add(digest)
    return versions
