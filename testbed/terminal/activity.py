"""One-line summaries of worker and link activity in an active run.

Like `testbed.terminal.progress`, this module must not import pandas or torch.
"""

import math
from collections.abc import Collection, Mapping
from itertools import pairwise
from statistics import median
from typing import NamedTuple

from rich.text import Text

from testbed.record.progress import Progress

NUM_LINES = 3
"""Number of lines per run, one for each heading."""
MIN_SPREAD, MAX_SPREAD = 2, 25
"""Lower and upper spread thresholds for grouping adjacent workers, in percentage points.

Workers are always grouped within the lower threshold and never beyond the upper threshold.
"""
HEADINGS = {"samples": "samples %", "computing": "computing %", "fullest": "links %"}
"""Line heading for each `Progress` field. Sample counts are relative to the fastest worker."""


def render_activity(progress: Progress, width: int) -> list[Text]:
    """Render the activity of a run in `NUM_LINES` lines, or none before the first training step."""
    fastest = max(progress.samples.values(), default=0)
    if progress.state != "training" or not fastest:
        return []
    name = f"{progress.label} {progress.seed}"
    heading_width = max(map(len, HEADINGS.values()))
    max_width = width - len(name) - heading_width - 4
    samples = {worker: count / fastest for worker, count in progress.samples.items()}
    fields = {
        "samples": format_percentages(samples, progress.dead, max_width),
        "computing": format_percentages(progress.computing, progress.dead, max_width),
        "fullest": ", ".join(f"{port} {min(100, _to_percent(load))}" for port, load in progress.fullest.items()),
    }
    lines = []
    for index, (key, text) in enumerate(fields.items()):
        line = Text(f"{'' if index else name:<{len(name)}}", no_wrap=True, overflow="ellipsis")
        line.append(f"  {HEADINGS[key]:<{heading_width}}  ", style="dim").append(text or "-")
        line.highlight_words(["dead"], "bold red")
        lines.append(line)
    return lines


class _Group(NamedTuple):
    """A range of adjacent workers that are either all alive or all dead."""

    first: str
    last: str
    low: int
    high: int
    dead: bool

    def merge(self, other: _Group) -> _Group:
        return _Group(self.first, other.last, min(self.low, other.low), max(self.high, other.high), self.dead)

    def measure_spread(self, other: _Group) -> float:
        """Return the spread of the merged group in percentage points, or infinity if the groups cannot be merged."""
        merged = self.merge(other)
        return merged.high - merged.low if self.dead == other.dead else math.inf

    def __str__(self) -> str:
        names = self.first if self.first == self.last else f"{self.first}..{self.last}"
        if self.dead:
            return f"{names} dead"
        return f"{names} {self.low}" + (f" to {self.high}" if self.low < self.high else "")


def format_percentages(fractions: Mapping[str, float], dead: Collection[str], max_width: int) -> str:
    """Format per-worker percentages on one line, such as "w1 100, w2..w4 60 to 65, w5 dead".

    Merges the most similar neighbours until the line fits in `max_width`. If they differ too much, falls back to the
    minimum, maximum and median.
    """
    percents = {worker: 0 if worker in dead else _to_percent(fraction) for worker, fraction in fractions.items()}
    groups = [_Group(worker, worker, percent, percent, worker in dead) for worker, percent in percents.items()]
    while True:
        spreads = [group.measure_spread(other) for group, other in pairwise(groups)]
        min_spread = min(spreads, default=math.inf)
        line = ", ".join(map(str, groups))
        if min_spread > MIN_SPREAD and len(line) <= max_width:
            return line
        if min_spread > MAX_SPREAD:
            break
        index = spreads.index(min_spread)
        groups[index : index + 2] = [groups[index].merge(groups[index + 1])]
    alive = sorted((percent, worker) for worker, percent in percents.items() if worker not in dead)
    if not alive:
        return "all dead"
    (low, min_worker), (high, max_worker) = alive[0], alive[-1]
    line = f"{min_worker} {low} to {max_worker} {high}, median {median(percent for percent, _ in alive):.0f}"
    return line + (f", {len(percents) - len(alive)} dead" if len(alive) < len(percents) else "")


def _to_percent(fraction: float) -> int:
    return round(100 * fraction)
