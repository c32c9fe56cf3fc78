"""Status of runs in another process, reconstructed from their progress files.

Like `testbed.terminal.progress`, this module must not import pandas or torch.
"""

import math
import os
import time
from collections import defaultdict
from dataclasses import dataclass, replace
from pathlib import Path

from rich.console import Console, Group
from rich.text import Text

from testbed.analysis.quantities import format_duration
from testbed.record.progress import Progress
from testbed.record.progress_file import BatchProcess, Report, estimate_last_end, find_reports
from testbed.record.run_dir import RunDir
from testbed.spec.metric import METRICS
from testbed.terminal.activity import NUM_LINES, render_activity
from testbed.terminal.progress import COLOURS, FINAL_STATES, RESERVED_LINES, LiveView
from testbed.terminal.sparkline import render_sparkline

CURVE_WIDTH = 40
"""Sparkline width in columns."""
MIN_ROWS = 4
"""Number of table rows that take priority over the activity lines."""


@dataclass(frozen=True)
class CommandStatus:
    """Progress of one command on one experiment."""

    experiment: str
    command: BatchProcess
    reports: tuple[Report, ...]
    """Latest report of each started run."""
    alive: bool
    elapsed: float
    """Elapsed wall-clock time."""
    killed: bool = False
    """Whether the process exited without recording the final state of all its runs."""

    @property
    def progress(self) -> list[Progress]:
        """Progress of each started run. Orphaned runs are reported as failed."""
        return [report.progress for report in self.reports]

    @property
    def active(self) -> bool:
        """Whether the process is alive and has unfinished runs."""
        return self.alive and sum(run.state in FINAL_STATES for run in self.progress) < self.command.num_runs

    @property
    def remaining(self) -> float | None:
        """Remaining seconds as estimated by the command, or None if there is no estimate yet."""
        latest = max(self.reports, key=lambda report: report.updated_at)
        return None if latest.eta is None else max(0.0, latest.eta - (time.time() - latest.updated_at))

    def format_headline(self) -> str:
        """Format the status, such as "quickstart: 3 of 6 runs ended after 41 s, about 40 s left"."""
        return f"{self.experiment}: {self.describe()}"

    def describe(self) -> str:
        """Format the status without the experiment name."""
        num_ended = sum(run.state in FINAL_STATES for run in self.progress)
        text = f"{num_ended} of {self.command.num_runs} runs ended after {format_duration(self.elapsed)}"
        if not self.alive and num_ended < self.command.num_runs:
            return f"{text}; the process has exited"
        remaining = self.remaining if self.active else None
        return text if remaining is None else f"{text}, about {format_duration(remaining)} left"

    def render(self, console: Console, height: int) -> Group:
        """Render the headline, progress table, sparklines and activity in about `height` lines."""
        footer = self._render_curves()
        free_lines = height - 1 - len(footer) - RESERVED_LINES - min(MIN_ROWS, len(self.reports))
        footer += self._render_activity(console.width, free_lines)
        metric = METRICS[self.reports[0].metric]
        viewport = Console(force_terminal=True, width=console.width, height=max(1, height - len(footer) - 1))
        horizons = {report.progress.label: report.horizon for report in self.reports}
        view = LiveView(self.reports[0].horizon, self.command.num_runs, viewport, metric=metric, horizons=horizons)
        for run in self.progress:
            view.update(run)
        table = view.render()
        table.show_edge = False
        return Group(Text(self.format_headline(), style="bold"), table, *footer, Text())

    def _render_activity(self, width: int, lines: int) -> list[Text]:
        """Render the worker and link activity of as many active runs as fit in `lines`."""
        blocks = [block for run in self.progress if (block := render_activity(run, width))]
        return [line for block in blocks[: max(0, lines // NUM_LINES)] for line in block]

    def _render_curves(self) -> list[Text]:
        """Render a sparkline of each algorithm's mean score over virtual time."""
        by_label = defaultdict(list)
        for report in self.reports:
            if report.curve:
                by_label[report.progress.label].append(report.curve)
        values = sorted(value for curves in by_label.values() for curve in curves for _, value in curve)
        values = [value for value in values if math.isfinite(value)]
        if not values:
            return []
        metric, clip = METRICS[self.reports[0].metric], len(values) // 10
        # Clip the worst 10%: the initial scores would otherwise flatten the rest of the curve.
        low, high = (values[clip], values[-1]) if metric.higher_is_better else (values[0], values[-1 - clip])
        label_width = max(map(len, by_label))
        lines = []
        for label, curves in by_label.items():
            text = Text(f"{label:<{label_width}} ", no_wrap=True, overflow="ellipsis")
            sparkline = render_sparkline(curves, estimate_last_end(self.reports), CURVE_WIDTH, low, high)
            text.append(sparkline, style=COLOURS["training"])
            last_time = max(curve[-1][0] for curve in curves)
            latest = [curve[-1][1] for curve in curves if curve[-1][0] == last_time]
            lines.append(text.append(f" {metric.format_value(sum(latest) / len(latest), 1)}"))
        return lines


def scan_commands(root: Path) -> list[CommandStatus]:
    """Return the status of every command that has written progress files under `root`."""
    by_command = defaultdict(list)
    for path, report in find_reports(root.resolve()):
        by_command[report.owner].append((report, RunDir(path)))
    statuses = []
    for command, runs in by_command.items():
        # The configurations of a sweep are subdirectories of the experiment directory.
        experiment = Path(os.path.commonpath([run.path.parents[1] for _, run in runs]))
        alive = command.may_be_running(max(report.updated_at for report, _ in runs))
        orphaned = [not alive and report.progress.state not in FINAL_STATES and not run.done for report, run in runs]
        reports = [_mark_killed(report) if dead else report for (report, _), dead in zip(runs, orphaned, strict=True)]
        all_ended = sum(report.progress.state in FINAL_STATES for report in reports) == command.num_runs
        end = time.time() if alive and not all_ended else max(report.updated_at for report in reports)
        elapsed = end - command.started_at
        statuses.append(CommandStatus(experiment.name, command, tuple(reports), alive, elapsed, any(orphaned)))
    return statuses


def _mark_killed(report: Report) -> Report:
    detail = f"killed: process {report.owner.pid} no longer exists"
    if not report.owner.is_local:
        silence = format_duration(time.time() - report.updated_at)
        detail = f"presumably killed: no report for {silence}, and its process is not on this machine"
    return replace(report, progress=replace(report.progress, state="failed", detail=detail))
