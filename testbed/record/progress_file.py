"""Progress reports: a small file in a run's folder, for processes that watch it.

The file is replaced atomically, about once a second, and finally holds the run's last state.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, TypeAlias

from testbed.atomic_write import write_whole
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder, run_folders
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec

if TYPE_CHECKING:
    from pydantic import TypeAdapter

FILE = "progress.json"
EVERY = 1.0
"""wall-clock seconds between reports of a run whose state does not change."""
MOST_POINTS = 64
"""points of a curve; once there are more, every other one is dropped."""

Curve: TypeAlias = list[tuple[float, float]]


@dataclass(frozen=True)
class Command:
    """The command that executes a run, perhaps among others."""

    process: int
    """its id."""
    born: int
    """start of the process in clock ticks after boot; tells it from a later one with the same id."""
    began: float
    """seconds since 1970."""
    runs: int
    """how many it has to execute."""

    @classmethod
    def of(cls, process: int, runs: int) -> Command:
        """The command of a process that starts executing runs now."""
        return cls(process, _born(process), time.time(), runs)

    @property
    def is_alive(self) -> bool:
        return _born(self.process) == self.born


def _born(process: int) -> int:
    """Start of a process in clock ticks after boot; -1 if it has ended."""
    try:
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return -1
    return -1 if fields[0] in "ZX" else int(fields[19])  # a zombie has ended, and only waits for its parent


@dataclass(frozen=True)
class Report:
    """State of one run at one point in time."""

    progress: Progress
    curve: Curve
    """virtual seconds and score, thinned out."""
    horizon: float
    """virtual seconds."""
    metric: str
    """what the score is, as in `testbed.spec.metric`."""
    command: Command
    written: float
    """seconds since 1970."""
    left: float | None = None
    """estimated wall-clock seconds until the whole command is done, as shown to its user; None if unknown."""


@cache
def _any_report() -> TypeAdapter[Report]:
    from pydantic import TypeAdapter  # takes a while, and who only writes reports does not need it

    return TypeAdapter(Report)


def read_report(path: Path) -> Report | None:
    """Read a report; None if it is missing, damaged, or of another version."""
    try:
        report = _any_report().validate_python(json.loads(path.read_text()))
    except (OSError, ValueError):
        return None
    return report if report.metric in METRICS and report.horizon > 0 else None


def reports_below(folder: Path) -> Iterator[tuple[Path, Report]]:
    """The folder of every run below `folder` that has a readable report, with it."""
    for path in run_folders(folder, reruns=True):
        if (report := read_report(path / FILE)) is not None:
            yield path, report


class Reporter:
    """Writes the reports of a command's runs."""

    def __init__(
        self,
        work: Sequence[tuple[RunSpec, RunFolder]],
        clock: Callable[[], float] = time.monotonic,
        left: Callable[[], float | None] = lambda: None,
    ) -> None:
        """`left` estimates the wall-clock seconds until all of them are done."""
        self._work = {(run.title, run.seed): (run, folder) for run, folder in work}
        self._command, self._clock, self._lock = Command.of(os.getpid(), len(work)), clock, Lock()
        self._left = left
        self._curves: dict[tuple[str, int], Curve] = {}
        self._last: dict[tuple[str, int], tuple[str, float]] = {}

    def before(self, show: Callable[[Progress], None]) -> Callable[[Progress], None]:
        """Wrap `show` so that the progress it receives is also written to reports."""

        def report_and_show(progress: Progress) -> None:
            self.update(progress)
            show(progress)

        return report_and_show

    def update(self, progress: Progress) -> None:
        """Take in the newest progress of a run; may be called from any thread."""
        key = progress.label, progress.seed
        with self._lock:
            curve = self._curves.setdefault(key, [])
            if progress.score is not None and (not curve or progress.scored > curve[-1][0]):
                curve.append((progress.scored, progress.score))
            if len(curve) > MOST_POINTS:
                del curve[1::2]
            state, when = self._last.get(key, ("", 0.0))
            if progress.state != state or self._clock() - when >= EVERY:
                self._last[key] = progress.state, self._clock()
                self._write(progress, curve)

    def _write(self, progress: Progress, curve: Curve) -> None:
        run, folder = self._work[progress.label, progress.seed]
        report = Report(progress, curve, run.horizon.time, run.horizon.metric, self._command, time.time(), self._left())
        with suppress(OSError):  # a failed report must not end the run; a full disk will be noticed elsewhere
            write_whole(folder.path / FILE, json.dumps(asdict(report)))
