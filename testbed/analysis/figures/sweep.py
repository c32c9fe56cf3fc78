"""Figure of a sweep: time to target over one axis of its matrix, a panel for each combination of the others."""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import product
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter

from testbed.analysis.figures.fonts import escape_text
from testbed.analysis.figures.link_speed import link_speed, over_speeds
from testbed.analysis.figures.metric_vs_time import score_marks
from testbed.analysis.figures.paper_layout import LABEL, PAGE, SMALL, Room, Sheet, heading, legend, panels, sheet
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import GREY, Style, styles_of
from testbed.analysis.figures.winners import height, winners
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.sweep import Swept, axis_column
from testbed.analysis.text.sweep import verdict
from testbed.record.results import Results

ACROSS = 3
"""panels in a row of a page."""
HIGHEST = 8.5
"""inches of a figure for a paper."""


@escape_text
def over_matrix(swept: Swept, example: Results) -> Figure:
    """Draw lines over the axis with the most values, for a screen.

    `example` is one part's results, for what all have in common.
    """
    if swept.speeds:
        return over_speeds(swept, example)
    common, notes = _common(swept, example)
    if swept.crowded:
        room = titled_sheet(common, verdict(swept), height(swept), notes)
        winners(room, swept)
        return room.figure
    room = titled_sheet(common, verdict(swept), 0.3 + 2.1 * -(-_count(swept) // ACROSS), notes)
    _fill(room, swept, ACROSS)
    return room.figure


@escape_text
def sweep(swept: Swept, example: Results, width: float = PAGE) -> Sheet:
    """Draw the same for a paper."""
    if swept.speeds:
        return link_speed(swept, example, width)
    common, notes = _common(swept, example)
    if swept.crowded:
        room = sheet(common, verdict(swept), height(swept), width, notes)
        winners(room, swept)
        return room
    across = ACROSS if width == PAGE else 1
    room = sheet(common, verdict(swept), min(0.3 + 1.8 * -(-_count(swept) // across), HIGHEST), width, notes)
    _fill(room, swept, across)
    return room


def _count(swept: Swept) -> int:
    """Return the number of panels."""
    sizes = sorted(map(len, swept.axes.values()))
    return math.prod(sizes[:-1])


def _common(swept: Swept, example: Results) -> tuple[Results, list[str]]:
    """Return the results that stand for all, and notes on what differs."""
    seeds = max(one.seeds for _, summary in swept.parts for one in summary.algorithms)
    notes = [f"Whiskers show {interval_name(seeds)}. A hollow mark at the top: not there when its runs ended."]
    if any(len(summary.algorithms) < len(swept.algorithms) for _, summary in swept.parts):
        notes.append("An algorithm without a mark has no finished run there.")
    if swept.crowded:
        notes = ["The fastest algorithm at the target; white where there is no clear winner."]
    if any(rates != swept.rates[0] for rates in swept.rates):
        notes.append("Learning rates are those of the first combination; sweep.csv has the others.")
    if any(summary.left_out != swept.parts[0][1].left_out for _, summary in swept.parts):
        notes.append(f"{swept.truth}, though not in every combination.")
    return replace(example, experiment=f"{swept.name}, its first combination"), notes


def _fill(room: Room, swept: Swept, across: int) -> None:
    """Draw the panels, and a legend above them."""
    axes_of = swept.axes
    along = max(axes_of, key=lambda axis: len(axes_of[axis]))
    others = [axis for axis in axes_of if axis != along]
    rest = list(product(*(axes_of[axis] for axis in others)))
    styles = styles_of(sorted(swept.algorithms), swept.controls)
    frame, low, high = swept.frame(), *_limits(swept.frame())
    for panel, fixed in zip(panels(room, len(rest), across, sharex=True, sharey=True), rest, strict=True):
        here = frame
        for axis, value in zip(others, fixed, strict=True):
            here = here[here[axis_column(axis)] == value]
        heading(panel, ", ".join(f"{axis} {value}" for axis, value in zip(others, fixed, strict=True)))
        _lines(panel, here, axes_of[along], along, styles, high)
        panel.set_yscale("log")
        panel.set_ylim(low, high)
        panel.yaxis.set_major_locator(LogLocator(10, subs=(1, 2, 5)))
        panel.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g} s"))
        panel.yaxis.set_minor_formatter(NullFormatter())
        panel.set_xlabel(along, fontsize=LABEL)
    legend(room, score_marks(styles))


def _limits(frame: pd.DataFrame) -> tuple[float, float]:
    """Return limits of the time axis, from below the fastest time to above the horizon, where marks for "never" go."""
    finite = frame["time"][np.isfinite(frame["time"]) & (frame["time"] > 0)]
    horizon = float(frame["horizon"].max())
    return 0.7 * float(finite.min() if len(finite) else horizon / 10), 1.4 * horizon


def _lines(
    axes: Axes, frame: pd.DataFrame, values: list[str], along: str, styles: dict[str, Style], top: float
) -> None:
    """Draw a line for each algorithm; values are in the order of the file."""
    for number, (label, style) in enumerate(styles.items()):
        mine = frame[frame["algorithm"] == label].set_index(axis_column(along)).reindex(values)
        at = np.arange(len(values)) + 0.06 * (number - (len(styles) - 1) / 2)  # side by side, as times may be equal
        time = mine["time"].to_numpy(dtype=float)
        reached, never = np.isfinite(time), np.isinf(time)
        look: dict[str, Any] = {"color": style.colour, "zorder": 3}
        axes.plot(at, np.where(reached, time, np.nan), zorder=3, **style.line)
        ends = np.minimum(mine[["low", "high"]].to_numpy(dtype=float), top)
        axes.vlines(at[reached], ends[reached, 0], ends[reached, 1], linewidth=1.3, **look)
        axes.plot(at[never], [top / 1.15] * int(never.sum()), "^", markersize=5, markerfacecolor="white", **look)
    axes.set_xticks(range(len(values)), values, fontsize=SMALL)
    axes.axhline(top / 1.4, color=GREY, linewidth=0.7, linestyle=":")
