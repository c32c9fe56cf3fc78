"""The runs below a folder of results, by experiment, and how each is doing. No table is read for it."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from testbed.analysis.durations import in_words
from testbed.analysis.measures.run_status import outcome
from testbed.record.progress_file import FILE, Command, Report, read_report
from testbed.record.run_dir import RunFolder, run_folders
from testbed.record.superseded import get_rerun_path
from testbed.runner.tuning_trials import TRIALS
from testbed.spec.metric import METRICS
from testbed.terminal.progress import plain_line
from testbed.terminal.watch import ENDED, Watched

SILENT = 10.0
"""Seconds without a report after which a page says so."""
GONE = 180.0
"""Seconds without a report after which a run is taken for killed; an engine ends one that is silent for so long."""


@dataclass(frozen=True)
class Run:
    """A run as its folder shows it at one moment."""

    folder: Path
    changed: int
    """Nanoseconds since 1970 at which a file was last added to the folder, or replaced in it."""
    ended: bool
    report: Report | None
    """The newest one; early versions of the project left none."""

    @property
    def silence(self) -> float:
        """Seconds since anything was heard of a run that has not ended; 0 if its process is seen to be alive.

        A process in another container cannot be seen, only heard.
        """
        if self.ended or self.report is None or self.report.command.is_alive:
            return 0.0
        return time.time() - self.report.written

    @property
    def goes_on(self) -> bool:
        return not self.ended and self.report is not None and self.silence < GONE

    def in_words(self) -> str:
        """The run in a line, as `testbed run` prints it where there is no terminal."""
        if self.report is None:
            return f"{self.folder.parent.name} {self.folder.name.replace('=', ' ')}: {'ended' if self.ended else '-'}"
        line = plain_line(self.report.progress, self.report.horizon, METRICS[self.report.metric])
        if self.silence >= GONE:
            return f"{line} - not heard of any more"
        return line if self.silence < SILENT else f"{line} - last heard of {in_words(self.silence)} ago"

    @property
    def outcome(self) -> str:
        """done, failed, stopped, under way, or unfinished: not begun, or killed without a last word."""
        if not self.ended:
            return "under way" if self.goes_on else "unfinished"
        if RunFolder(self.folder).done and not RunFolder(self.folder).intact:
            return "failed"
        if self.report is None or self.report.progress.state not in ENDED:
            return "done" if RunFolder(self.folder).done else "failed"
        return outcome(self.report.progress.state, self.report.progress.detail)[0]


@dataclass(frozen=True)
class Found:
    """What an experiment's folder holds."""

    runs: list[Run] = field(default_factory=list)
    trials: list[Run] = field(default_factory=list)
    """Runs that only tried a learning rate."""


def has_address(path: Path) -> bool:
    """Whether a browser can ask for this path; names of files may hold bytes that are no text."""
    try:
        str(path).encode()
    except UnicodeEncodeError:
        return False
    return "\n" not in str(path)


class Runs:
    """Finds runs, and reads a run's report again only after its folder has changed."""

    def __init__(self) -> None:
        self._known: dict[Path, Run] = {}

    def below(self, folder: Path) -> dict[Path, Found]:
        """Every folder at or below `folder` that holds an experiment, or the trials of a sweep."""
        found: dict[Path, Found] = defaultdict(Found)
        for path in run_folders(folder):
            experiment = path.parents[1]
            if not experiment.is_relative_to(folder) or not has_address(experiment.relative_to(folder)):
                continue
            if (run := self._look(path)) is None:
                continue
            if (rerun := self._look(get_rerun_path(path))) is not None and rerun.goes_on:
                run = rerun
            if experiment.parent.name == TRIALS and experiment.parents[1].is_relative_to(folder):
                found[experiment.parents[1]].trials.append(run)
            else:
                found[experiment].runs.append(run)
        return dict(found)

    def _look(self, folder: Path) -> Run | None:
        """None if the folder has vanished."""
        try:
            changed = folder.stat().st_mtime_ns
        except OSError:
            return None
        known = self._known.get(folder)
        if known is None or known.changed != changed:
            report = read_report(folder / FILE)
            ended = report is not None and report.progress.state in ENDED
            ended = ended or any((folder / marker).exists() for marker in ("DONE", "FAILED"))
            known = Run(folder, changed, ended, report)
            if time.time_ns() - changed > 1e9:  # a later change could have the same time
                self._known[folder] = known
        return known


def commands_under_way(runs: Collection[Run]) -> Iterator[str]:
    """How far each command is that still carries out runs, like "3 of 6 runs ended after 41 s, about 40 s left"."""
    reports: dict[Command, list[Report]] = defaultdict(list)
    for run in runs:
        if run.report is not None:
            reports[run.report.command].append(run.report)
    for command, its in reports.items():
        silence = time.time() - max(report.written for report in its)
        lives = command.is_alive or silence < GONE
        found = Watched("", command, tuple(its), lives, time.time() - command.began)
        if found.going:
            yield found.in_words()
