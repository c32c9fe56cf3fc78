"""What another command's runs look like: its table of runs, curves, and when it may be done.

Light on purpose, like `testbed.terminal.progress`.
"""

from __future__ import annotations

import math
import os
import time
from collections import defaultdict
from dataclasses import dataclass, replace
from pathlib import Path

from rich.console import Console, Group
from rich.text import Text

from testbed.analysis.durations import in_words
from testbed.record.progress import Progress
from testbed.record.progress_file import Command, Report, reports_below
from testbed.record.run_dir import RunFolder
from testbed.spec.metric import METRICS
from testbed.terminal.activity import LINES, doing
from testbed.terminal.progress import COLOURS, FRAME, LiveView
from testbed.terminal.sparkline import sparkline

ENDED = ("done", "failed")
CURVE = 40
"""columns."""
ROWS = 4
"""of the table, which come before a word on what workers and links do."""


@dataclass(frozen=True)
class Watched:
    """What one command has done so far for one experiment."""

    experiment: str
    command: Command
    reports: tuple[Report, ...]
    """of the runs that have begun."""
    lives: bool
    seconds: float
    """of this machine that it has taken."""
    killed: bool = False
    """Whether it left runs behind without their last word."""

    @property
    def progress(self) -> list[Progress]:
        """Every run that has begun; one that nobody carries on has failed."""
        return [one.progress for one in self.reports]

    @property
    def going(self) -> bool:
        """Whether there is more to come."""
        return self.lives and sum(one.state in ENDED for one in self.progress) < self.command.runs

    @property
    def left(self) -> float | None:
        """Seconds that the command itself says are left; None while it has no idea."""
        newest = max(self.reports, key=lambda report: report.written)
        return None if newest.left is None else max(0.0, newest.left - (time.time() - newest.written))

    def headline(self) -> str:
        """For example "quickstart: 3 of 6 runs ended after 41 s, about 40 s left"."""
        return f"{self.experiment}: {self.in_words()}"

    def in_words(self) -> str:
        """The same without the experiment's name."""
        ended = sum(one.state in ENDED for one in self.progress)
        words = f"{ended} of {self.command.runs} runs ended after {in_words(self.seconds)}"
        if not self.lives and ended < self.command.runs:
            return f"{words}; the command is gone"
        return words + (f", about {in_words(self.left)} left" if self.going and self.left is not None else "")

    def shown(self, console: Console, height: int) -> Group:
        """All of it, in about so many lines."""
        below = self._curves()
        below += self._doing(console.width, height - 1 - len(below) - FRAME - min(ROWS, len(self.reports)))
        metric = METRICS[self.reports[0].metric]
        room = Console(force_terminal=True, width=console.width, height=max(1, height - len(below) - 1))
        view = LiveView(self.reports[0].horizon, self.command.runs, room, metric=metric)
        for one in self.progress:
            view.update(one)
        table = view.render()
        table.show_edge = False
        return Group(Text(self.headline(), style="bold"), table, *below, Text())

    def _doing(self, width: int, lines: int) -> list[Text]:
        """What workers and links do in the first runs under way, as far as there are lines."""
        found = [said for one in self.progress if (said := doing(one, width))]
        return [line for said in found[: max(0, lines // LINES)] for line in said]

    def _curves(self) -> list[Text]:
        """A line for each algorithm: the mean score of its runs over virtual time."""
        by_label = defaultdict(list)
        for one in self.reports:
            if one.curve:
                by_label[one.progress.label].append(one.curve)
        values = sorted(value for curves in by_label.values() for curve in curves for _, value in curve)
        values = [value for value in values if math.isfinite(value)]
        if not values:
            return []
        metric, few = METRICS[self.reports[0].metric], len(values) // 10
        # The first models are far worse than all others, which would look alike beside them.
        low, high = (values[few], values[-1]) if metric.rises else (values[0], values[-1 - few])
        wide = max(map(len, by_label))
        lines = []
        for label, curves in by_label.items():
            text = Text(f"{label:<{wide}} ", no_wrap=True, overflow="ellipsis")
            text.append(sparkline(curves, self.reports[0].horizon, CURVE, low, high), style=COLOURS["training"])
            furthest = max(curve[-1][0] for curve in curves)
            newest = [curve[-1][1] for curve in curves if curve[-1][0] == furthest]
            lines.append(text.append(f" {metric.shown(sum(newest) / len(newest), 1)}"))
        return lines


def look(folder: Path) -> list[Watched]:
    """Every command that has left reports below `folder`."""
    found = defaultdict(list)
    for path, report in reports_below(folder.resolve()):
        found[report.command].append((report, RunFolder(path)))
    watched = []
    for command, runs in found.items():
        # Of a sweep, every combination has a folder in that of the experiment.
        experiment = Path(os.path.commonpath([run.path.parents[1] for _, run in runs]))
        lives = command.is_alive
        lost = [not lives and report.progress.state not in ENDED and not run.done for report, run in runs]
        reports = [_killed(report) if gone else report for (report, _), gone in zip(runs, lost, strict=True)]
        ended = sum(report.progress.state in ENDED for report in reports) == command.runs
        until = time.time() if lives and not ended else max(report.written for report in reports)
        watched.append(Watched(experiment.name, command, tuple(reports), lives, until - command.began, any(lost)))
    return watched


def _killed(report: Report) -> Report:
    detail = f"killed: its process {report.command.process} is gone"
    return replace(report, progress=replace(report.progress, state="failed", detail=detail))
