"""Crash-safe replacement of finished runs, and of whole experiments.

    <label>/seed=1/                              the current run
    <label>/rerun-seed1/                         an in-progress or failed rerun
    <label>/superseded/seed1-20260102T030405Z/   a replaced run, or a failed one with files, with a timestamp

The swap consists of two renames. If the process is killed before or between them, both runs are intact, and the
next command finds the finished `rerun-seed1` and completes the swap.

    <experiment>/                 the current results
    .<experiment>.next/           copies of the runs that remain valid, until they take its place
    <experiment>-replaced-1/      the results before the first change of settings

This swap has two renames too. If the process is killed between them, the old results are complete under their new name,
and the next command repeats all runs.
"""

import os
import re
import shutil
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from itertools import count
from pathlib import Path

SUPERSEDED = "superseded"
_CURRENT, _RERUN = "seed=", "rerun-seed"
_LINKED_SUFFIXES = (".parquet", ".pt", ".lock")
"""Endings of the files that copies share: large ones that are never rewritten, and the lock, which must stay held."""


def get_rerun_path(current: Path) -> Path:
    """Return the staging directory for a rerun."""
    return current.with_name(current.name.replace(_CURRENT, _RERUN))


def get_current_path(rerun: Path) -> Path:
    """Return the directory that a rerun replaces."""
    return rerun.with_name(rerun.name.replace(_RERUN, _CURRENT))


def is_rerun(path: Path) -> bool:
    """Return whether `path` is a rerun staging directory."""
    return bool(re.fullmatch(rf"{_RERUN}-?\d+", path.name)) and (path / "spec.yaml").exists()


def supersede(path: Path) -> Path:
    """Move a run into the sibling `superseded` directory and return its new path."""
    root = path.with_name(SUPERSEDED)
    root.mkdir(exist_ok=True)
    name = f"{get_current_path(path).name.replace('=', '')}-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    candidates = (root / (name if number == 1 else f"{name}-{number}") for number in count(1))
    return path.rename(next(candidate for candidate in candidates if not os.path.lexists(candidate)))


def swap_in(rerun: Path) -> None:
    """Move a rerun into place, archiving the previous run under `superseded`."""
    current = get_current_path(rerun)
    if current.exists():
        supersede(current)
    rerun.rename(current)


def replace_experiment(root: Path, kept: Iterable[Path]) -> Path:
    """Rename an experiment's directory, put copies of the paths `kept` in its place, and return its new path."""
    staging = root.with_name(f".{root.name}.next")
    if staging.exists():  # left by a killed command
        shutil.rmtree(staging)
    staging.mkdir()
    try:
        for path in kept:
            _copy(path, staging / path.relative_to(root))
        candidates = (root.with_name(f"{root.name}-replaced-{number}") for number in count(1))
        archive = root.rename(next(candidate for candidate in candidates if not os.path.lexists(candidate)))
        staging.rename(root)
    finally:
        shutil.rmtree(staging, ignore_errors=True)
    return archive


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir() and not source.is_symlink():
        target.mkdir()
        for child in source.iterdir():
            _copy(child, target / child.name)
        return
    if source.name.endswith(_LINKED_SUFFIXES):
        with suppress(OSError):  # some file systems have no hard links
            target.hardlink_to(source)
            return
    shutil.copy2(source, target, follow_symlinks=False)


def find_superseded(root: Path) -> Iterator[Path]:
    """Yield the superseded runs below a directory."""
    for parent, names, _ in os.walk(root):
        names[:] = sorted(name for name in names if not name.startswith((".", _CURRENT)))
        if Path(parent).resolve().name == SUPERSEDED:
            yield from (Path(parent, name) for name in names if re.fullmatch(r"seed-?\d+-\d{8}T\d{6}Z(-\d+)?", name))
