"""The activity of workers and links in a run under way, a line each.

It must not import pandas or torch, like `testbed.terminal.progress`.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from itertools import pairwise
from statistics import median
from typing import NamedTuple

from rich.text import Text

from testbed.record.progress import Progress

LINES = 3
"""lines of a run: samples, computing, links."""
ALIKE, DIFFERENT = 2, 25
"""Percentage points: neighbours within the first are always grouped, those further apart than the second never."""
HEADS = {"samples": "samples %", "computing": "computing %", "fullest": "links %"}
"""Headings of the lines, by field of `Progress`. Samples are relative to those of the fastest worker."""


def doing(progress: Progress, width: int) -> list[Text]:
    """Return `LINES` lines; none before the first worker has computed."""
    fastest = max(progress.samples.values(), default=0)
    if progress.state != "training" or not fastest:
        return []
    name = f"{progress.label} {progress.seed}"
    wide = max(map(len, HEADS.values()))
    room = width - len(name) - wide - 4
    samples = {worker: count / fastest for worker, count in progress.samples.items()}
    facts = {
        "samples": folded(samples, progress.dead, room),
        "computing": folded(progress.computing, progress.dead, room),
        "fullest": ", ".join(f"{port} {min(100, _percent(used))}" for port, used in progress.fullest.items()),
    }
    lines = []
    for number, (what, words) in enumerate(facts.items()):
        line = Text(f"{'' if number else name:<{len(name)}}", no_wrap=True, overflow="ellipsis")
        line.append(f"  {HEADS[what]:<{wide}}  ", style="dim").append(words or "-")
        line.highlight_words(["dead"], "bold red")
        lines.append(line)
    return lines


class _Group(NamedTuple):
    """Neighbouring workers that are shown together; either all of them are dead or none."""

    first: str
    last: str
    least: int
    most: int
    dead: bool

    def with_next(self, other: _Group) -> _Group:
        return _Group(self.first, other.last, min(self.least, other.least), max(self.most, other.most), self.dead)

    def apart(self, other: _Group) -> float:
        """Return the difference of the two that differ most, in percentage points."""
        both = self.with_next(other)
        return both.most - both.least if self.dead == other.dead else math.inf

    def __str__(self) -> str:
        names = self.first if self.first == self.last else f"{self.first}..{self.last}"
        if self.dead:
            return f"{names} dead"
        return f"{names} {self.least}" + (f" to {self.most}" if self.least < self.most else "")


def folded(shares: Mapping[str, float], dead: Collection[str], room: int) -> str:
    """Return percentages on one line, like "w1 100, w2..w4 60 to 65, w5 dead".

    The most similar neighbours are grouped until the line fits. If they differ too much for that, it has the lowest,
    the highest and the median.
    """
    percents = {worker: 0 if worker in dead else _percent(share) for worker, share in shares.items()}
    groups = [_Group(worker, worker, percent, percent, worker in dead) for worker, percent in percents.items()]
    while True:
        apart = [one.apart(other) for one, other in pairwise(groups)]
        closest = min(apart, default=math.inf)
        line = ", ".join(map(str, groups))
        if closest > ALIKE and len(line) <= room:
            return line
        if closest > DIFFERENT:
            break
        place = apart.index(closest)
        groups[place : place + 2] = [groups[place].with_next(groups[place + 1])]
    living = sorted((percent, worker) for worker, percent in percents.items() if worker not in dead)
    if not living:
        return "all dead"
    (least, last), (most, first) = living[0], living[-1]
    line = f"{last} {least} to {first} {most}, median {median(percent for percent, _ in living):.0f}"
    return line + (f", {len(percents) - len(living)} dead" if len(living) < len(percents) else "")


def _percent(share: float) -> int:
    return round(100 * share)
