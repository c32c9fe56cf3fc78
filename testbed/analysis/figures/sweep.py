"""Plot of time to target against one matrix axis, with a panel for each combination of the other axes."""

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

from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.fonts import escape_text
from testbed.analysis.figures.link_speed import link_speed, over_speeds
from testbed.analysis.figures.metric_vs_time import score_marks
from testbed.analysis.figures.paper_layout import LABEL, PAGE, SMALL, Room, Sheet
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import GREY, Style, styles_of
from testbed.analysis.figures.winners import height, winners
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.sweep import Swept, axis_column
from testbed.analysis.text.sweep import verdict
from testbed.record.results import Results

ACROSS = 3
"""Panels per row at page width."""
HIGHEST = 8.5
"""Maximum height of the publication figure in inches."""


@escape_text
def over_matrix(summary: Swept, example: Results) -> Figure:
    """Plot the screen figure of a sweep. The matrix axis with the most values becomes the x-axis.

    `example` holds the results of one combination and supplies the setup for the caption.
    """
    if summary.speeds:
        return over_speeds(summary, example)
    setup, title, notes = _describe_sweep(summary, example)
    inches = height(summary) if summary.crowded else 0.3 + 2.1 * -(-_count_panels(summary) // ACROSS)
    fig = titled_sheet(setup, title, inches, notes)
    _draw_panels(fig, summary, ACROSS)
    return fig.figure


@escape_text
def sweep(summary: Swept, example: Results, width: float = PAGE) -> Sheet:
    """Plot the publication figure of a sweep. See `plot_sweep_screen`."""
    if summary.speeds:
        return link_speed(summary, example, width)
    setup, title, notes = _describe_sweep(summary, example)
    columns = ACROSS if width == PAGE else 1
    inches = height(summary) if summary.crowded else min(0.3 + 1.8 * -(-_count_panels(summary) // columns), HIGHEST)
    fig = paper.sheet(setup, title, inches, width, notes)
    _draw_panels(fig, summary, columns)
    return fig


def _count_panels(summary: Swept) -> int:
    """Return the number of panels."""
    sizes = sorted(map(len, summary.axes.values()))
    return math.prod(sizes[:-1])


def _describe_sweep(summary: Swept, example: Results) -> tuple[Results, str, list[str]]:
    """Return the results that the caption describes, the title and the caption notes."""
    seeds = max(result.seeds for _, part in summary.parts for result in part.algorithms)
    notes = [f"Whiskers show {interval_name(seeds)}. Hollow markers at the top: target not reached."]
    if any(len(part.algorithms) < len(summary.algorithms) for _, part in summary.parts):
        notes.append("Missing markers: no finished run.")
    if summary.crowded:
        notes = ["Cells show the algorithm with the shortest time to target; white cells have no clear winner."]
    if any(rates != summary.rates[0] for rates in summary.rates):
        notes.append("Learning rates are those of the first combination; see sweep.csv for the others.")
    if any(part.left_out != summary.parts[0][1].left_out for _, part in summary.parts):
        notes.append(f"{summary.truth}, though not in every combination.")
    setup = replace(example, experiment=f"{summary.name}, first combination")
    return setup, verdict(summary.with_display_names()), notes


def _draw_panels(fig: Room, summary: Swept, columns: int) -> None:
    """Draw the panels and the legend, or a grid of winners if there are too many algorithms."""
    if summary.crowded:
        winners(fig, summary.with_display_names())
        return
    matrix = summary.axes
    x_axis = max(matrix, key=lambda axis: len(matrix[axis]))
    others = [axis for axis in matrix if axis != x_axis]
    cells = list(product(*(matrix[axis] for axis in others)))
    styles = styles_of(sorted(summary.algorithms), summary.controls, summary.display_names)
    frame, low, high = summary.frame(), *_compute_limits(summary.frame())
    for panel, fixed in zip(paper.panels(fig, len(cells), columns, sharex=True, sharey=True), cells, strict=True):
        rows = frame
        for axis, value in zip(others, fixed, strict=True):
            rows = rows[rows[axis_column(axis)] == value]
        paper.heading(panel, ", ".join(f"{axis} {value}" for axis, value in zip(others, fixed, strict=True)))
        _draw_lines(panel, rows, matrix[x_axis], x_axis, styles, high)
        panel.set_yscale("log")
        panel.set_ylim(low, high)
        panel.yaxis.set_major_locator(LogLocator(10, subs=(1, 2, 5)))
        panel.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g} s"))
        panel.yaxis.set_minor_formatter(NullFormatter())
        panel.set_xlabel(x_axis, fontsize=LABEL)
    fig.supylabel("time to target", fontsize=LABEL)
    paper.legend(fig, score_marks(styles))


def _compute_limits(frame: pd.DataFrame) -> tuple[float, float]:
    """Return the limits of the time axis, with space above the horizon for censored markers."""
    finite = frame["time"][np.isfinite(frame["time"]) & (frame["time"] > 0)]
    horizon = float(frame["horizon"].max())
    return 0.7 * float(finite.min() if len(finite) else horizon / 10), 1.4 * horizon


def _draw_lines(
    axes: Axes, frame: pd.DataFrame, values: list[str], x_axis: str, styles: dict[str, Style], top: float
) -> None:
    """Draw a line per algorithm, with the x values in matrix order."""
    for index, (label, style) in enumerate(styles.items()):
        rows = frame[frame["algorithm"] == label].set_index(axis_column(x_axis)).reindex(values)
        x = np.arange(len(values)) + 0.06 * (index - (len(styles) - 1) / 2)  # offset to separate equal times
        time = rows["time"].to_numpy(dtype=float)
        reached, censored = np.isfinite(time), np.isinf(time)
        kwargs: dict[str, Any] = {"color": style.colour, "zorder": 3}
        axes.plot(x, np.where(reached, time, np.nan), zorder=3, **style.line)
        ends = np.minimum(rows[["low", "high"]].to_numpy(dtype=float), top)
        axes.vlines(x[reached], ends[reached, 0], ends[reached, 1], linewidth=1.3, **kwargs)
        axes.plot(x[censored], [top / 1.15] * int(censored.sum()), "^", markersize=5, markerfacecolor="white", **kwargs)
    axes.set_xticks(range(len(values)), values, fontsize=SMALL)
    axes.axhline(top / 1.4, color=GREY, linewidth=0.7, linestyle=":")
