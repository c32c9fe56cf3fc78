"""Lines of a quantity against the longest axis of a sweep, with a panel per combination of the other axes."""

import math
from collections.abc import Sequence
from dataclasses import astuple
from itertools import product
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.path import Path

from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, SMALL_SIZE, FigureLike
from testbed.analysis.figures.drawing.styles import Style, assign_styles
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.axis_labels import choose_x_axis, format_axis, format_configuration

COLUMNS = 3
"""Panels per row at page width."""
MAX_HEIGHT = 8.5
"""Maximum height of a publication figure in inches."""
MISSING_POINT = (math.nan, math.nan, math.nan)
ARROWHEADS = {"low": Path([(-1, 1.6), (0, 0), (1, 1.6)]), "high": Path([(-1, -1.6), (0, 0), (1, -1.6)])}
"""Markers for the end of a whisker that continues beyond the frame."""


def get_sweep_styles(sweep: SweepSummary) -> dict[str, Style]:
    """Return the style of each algorithm, in alphabetical order."""
    return assign_styles(sorted(sweep.algorithms), sweep.controls, sweep.display_names, sweep.references)


def count_panels(sweep: SweepSummary) -> int:
    """Return the number of panels."""
    sizes = sorted(map(len, sweep.axes.values()))
    return math.prod(sizes[:-1])


def tabulate_points(sweep: SweepSummary, points: Sequence[tuple[float, ...]]) -> pd.DataFrame:
    """Return the algorithm, panel, x, value, low and high of `points`, which are in the order of the sweep's frame."""
    matrix = sweep.axes
    x_axis, x_values = choose_x_axis(sweep)
    cells = list(product(*(values for axis, values in matrix.items() if axis != x_axis)))
    rows = []
    for values, summary in sweep.configs:
        panel = cells.index(tuple(values[axis] for axis in matrix if axis != x_axis))
        rows += [(row.algorithm, panel, x_values.index(values[x_axis])) for row in summary.algorithms]
    frame = pd.DataFrame(rows, columns=["algorithm", "panel", "x"])
    return frame.join(pd.DataFrame(points, columns=["value", "low", "high"], dtype=float))


def add_sweep_panels(
    fig: FigureLike, sweep: SweepSummary, frame: pd.DataFrame, columns: int
) -> list[tuple[Axes, pd.DataFrame]]:
    """Add the panels with their titles and their x-axis, and return each with its rows of `tabulate_points`."""
    x_axis, x_values = choose_x_axis(sweep)
    matrix = {axis: values for axis, values in sweep.axes.items() if axis != x_axis}
    label, ticks = format_axis(x_axis, x_values, sweep.axis_links.get(x_axis, ""))
    cells = list(product(*matrix.values()))
    grid = paper.add_panels(fig, len(cells), columns, sharex=True, sharey=True)
    for panel, fixed in zip(grid, cells, strict=True):
        paper.set_title(panel, format_configuration(dict(zip(matrix, fixed, strict=True)), sweep.axis_links))
        panel.set_xticks(range(len(ticks)), ticks, fontsize=SMALL_SIZE)
        panel.set_xlim(-0.25, len(ticks) - 0.75)
        panel.grid(axis="y", color="#e6e6e6", linewidth=0.6)
    fig.supxlabel(label, fontsize=LABEL_SIZE)
    return [(panel, frame[frame["panel"] == index]) for index, panel in enumerate(grid)]


def draw_lines(
    axes: Axes, points: pd.DataFrame, styles: dict[str, Style], top: float, bottom: float = -math.inf
) -> None:
    """Draw a line with whiskers per algorithm. An infinite value is a hollow marker near `top`."""
    x = np.arange(len(axes.get_xticks()))
    num_censored = np.zeros(len(x))
    for label, style in styles.items():
        rows = points[points["algorithm"] == label].set_index("x").reindex(x)
        values = rows["value"].to_numpy(dtype=float)
        axes.plot(x, np.where(np.isfinite(values), values, np.nan), zorder=3, **style.line)
        _draw_whiskers(axes, rows[np.isfinite(values) & (rows["low"] < rows["high"])], style.colour, bottom, top)
        hollow: dict[str, Any] = {"color": style.colour, "markerfacecolor": "none", "zorder": 3, "clip_on": False}
        for position in x[np.isinf(values)]:  # each marker encloses those before it
            axes.plot(position, top / 1.15, "^", markersize=5 + 4 * num_censored[position], **hollow)
            num_censored[position] += 1


def _draw_whiskers(axes: Axes, rows: pd.DataFrame, colour: str, bottom: float, top: float) -> None:
    """Draw intervals with caps, which tell overlapping ones apart, or with an arrowhead where they are clipped."""
    ends = rows[["low", "high"]].clip(bottom, top)
    style: dict[str, Any] = {"color": colour, "zorder": 3}
    axes.vlines(rows.index, ends["low"], ends["high"], linewidth=1.0, **style)
    for end, arrowhead in ARROWHEADS.items():
        is_clipped = ends[end] != rows[end]
        for marker, size, shown in (("_", 5, ends[~is_clipped]), (arrowhead, 9, ends[is_clipped])):
            if len(shown):
                axes.plot(shown[end], linestyle="", marker=marker, ms=size, mfc="none", clip_on=False, **style)


def draw_epoch_times(fig: FigureLike, sweep: SweepSummary, styles: dict[str, Style], columns: int) -> None:
    """Draw the time per epoch, which must be known for some algorithm."""
    epochs = [row.epoch for _, summary in sweep.configs for row in summary.algorithms]
    frame = tabulate_points(sweep, [astuple(item) if item else MISSING_POINT for item in epochs])
    values = frame.loc[frame["algorithm"].isin(list(styles)), ["value", "high"]].to_numpy(float)
    top = 1.08 * values[np.isfinite(values)].max()
    for panel, rows in add_sweep_panels(fig, sweep, frame, columns):
        draw_lines(panel, rows, styles, top)
        panel.set_ylim(0, top)
    fig.supylabel("Time per epoch (s)", fontsize=LABEL_SIZE)
