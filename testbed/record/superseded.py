"""Crash-safe replacement of finished runs.

    <label>/seed=1/                              the current run
    <label>/rerun-seed1/                         an in-progress or failed rerun
    <label>/superseded/seed1-20260102T030405Z/   a replaced run, with a timestamp

The swap consists of two renames. If the process is killed before or between them, both runs are intact, and the
next command finds the finished `rerun-seed1` and completes the swap.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import count
from pathlib import Path

SUPERSEDED = "superseded"
_CURRENT, _RERUN = "seed=", "rerun-seed"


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


def find_superseded(root: Path) -> Iterator[Path]:
    """Yield the superseded runs below a directory."""
    for parent, names, _ in os.walk(root):
        names[:] = sorted(name for name in names if not name.startswith((".", _CURRENT)))
        if Path(parent).resolve().name == SUPERSEDED:
            yield from (Path(parent, name) for name in names if re.fullmatch(r"seed-?\d+-\d{8}T\d{6}Z(-\d+)?", name))
