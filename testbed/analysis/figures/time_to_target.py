"""Time to the target: every seed, the median and its interval."""

from __future__ import annotations

import math
from typing import Any

import numpy as np
from matplotlib.axes import Axes

from testbed.analysis.figures.paper_layout import LABEL, PAGE, SMALL, Sheet, panels, sheet
from testbed.analysis.figures.styles import INK, LOG_FROM, styles_of
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.summary import AlgorithmSummary, summarise
from testbed.analysis.text.headline import answer, seconds
from testbed.record.results import Results

SPREAD = 0.22
"""of the dots around their row, as many seeds have the same time to the next evaluation."""


def time_to_target(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw a row for each algorithm, the fastest on top; None where no run reaches the target.

    Runs that never get there are hollow triangles at the horizon.
    """
    if results.done.empty:
        return None
    summary = summarise(results)
    if not any(one.reached for one in summary.algorithms):
        return None
    seeds = max(one.seeds for one in summary.algorithms)
    notes = ["A single seed"]
    if seeds > 1:
        notes = [f"A dot is a seed, the black bar their median, the line {interval_name(seeds)}"]
    missed = {one.limit for one in summary.algorithms if one.reached < one.seeds}
    if missed:
        until = f"within {max(missed):g} s" if len(missed) == 1 else "before it ended"
        notes.append(f"A hollow triangle is a run that did not get there {until}")
    room = sheet(results, answer(summary), 0.5 + 0.18 * len(summary.algorithms), width, notes)
    (axes,) = panels(room, 1, 1)
    times = [time for one in summary.algorithms for time in one.times.values() if math.isfinite(time)]
    end = max(times + list(missed))
    if min(times) > 0 and end > LOG_FROM * min(times):
        axes.set_xscale("log")
        axes.set_xlim(min(times) / 1.25, 1.25 * end)
        axes.xaxis.set_major_formatter("{x:g}")
        axes.xaxis.set_minor_formatter("")
    else:
        axes.set_xlim(0, 1.06 * end)
    styles = styles_of(results.algorithms, results.controls)
    for row, one in enumerate(summary.algorithms):
        _row(axes, row, one, styles[one.algorithm].colour)
        words = seconds(one.time.middle, one.limit)
        axes.text(1.02, row, words, transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL)
    axes.set_ylim(len(summary.algorithms) - 0.5, -0.5)
    axes.set_yticks(range(len(summary.algorithms)), [one.algorithm for one in summary.algorithms])
    axes.grid(axis="x", color="#e6e6e6", linewidth=0.6)
    axes.set_xlabel(f"time to {summary.goal} (s)", fontsize=LABEL)
    return room


def _row(axes: Axes, row: int, one: AlgorithmSummary, colour: str) -> None:
    """Draw one algorithm's interval, seeds and median."""
    look: dict[str, Any] = {"color": colour, "clip_on": False}
    if one.reached:
        ends = [min(end, one.limit) for end in (one.time.low, one.time.high)]
        axes.plot(ends, [row, row], linewidth=1.2, zorder=2, **look)
    reached = [time for time in one.times.values() if math.isfinite(time)]
    if reached:  # a line without points would take room at the figure's corner
        heights = row + np.linspace(-SPREAD, SPREAD, len(reached)) if len(reached) > 1 else [row]
        axes.plot(reached, heights, "o", markersize=3.5, markeredgewidth=0, alpha=0.7, zorder=3, **look)
    if len(reached) < one.seeds:
        axes.plot(one.limit, row, ">", markersize=5, markerfacecolor="white", zorder=3, **look)
    if math.isfinite(one.time.middle) and one.seeds > 1:
        axes.plot([one.time.middle] * 2, [row - 0.3, row + 0.3], color=INK, linewidth=1.4, zorder=4)
