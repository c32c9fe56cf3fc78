"""Plot of compute utilisation against bandwidth, compared with an ideal link."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, LogLocator, NullLocator

from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.fonts import escape_text
from testbed.analysis.figures.metric_vs_time import score_marks
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Room, Sheet
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import GREY, Style, styles_of
from testbed.analysis.measures.link_speed import SpeedCurve
from testbed.analysis.measures.sweep import Swept
from testbed.analysis.text.link_speed import place, speeds_in_words
from testbed.record.results import Results

NOTES = ["Dashed: ideal link (transfer time = size / bandwidth, without latency or packet loss)"]
FORMULA = (0, (3, 2))
"""Dash pattern of the ideal-link curves."""


@escape_text
def over_speeds(sweep: Swept, example: Results) -> Figure:
    """Plot the screen figure, with a panel for each combination of the other matrix axes."""
    columns, rows = _get_grid_shape(sweep.speeds)
    fig = titled_sheet(*_describe_sweep(sweep, example), 0.4 + 1.9 * rows, NOTES)
    _draw_panels(fig, sweep, columns)
    return fig.figure


@escape_text
def link_speed(sweep: Swept, example: Results, width: float = PAGE) -> Sheet:
    """Plot the publication figure, with a panel for each combination of the other matrix axes."""
    columns, rows = _get_grid_shape(sweep.speeds) if width == PAGE else (1, len(_list_panels(sweep.speeds)))
    fig = paper.sheet(*_describe_sweep(sweep, example), 0.4 + 1.6 * rows, width, NOTES)
    _draw_panels(fig, sweep, columns)
    return fig


def _describe_sweep(sweep: Swept, example: Results) -> tuple[Results, str]:
    """Return the results that the caption describes, and the title."""
    title = speeds_in_words(sweep.with_display_names().speeds)
    return replace(example, experiment=f"{sweep.name}, first combination"), title


def _list_panels(curves: Sequence[SpeedCurve]) -> list[str]:
    """Return the panel titles."""
    return list(dict.fromkeys(map(place, curves)))


def _get_grid_shape(curves: Sequence[SpeedCurve]) -> tuple[int, int]:
    """Return the number of panel columns and rows at page width."""
    count = len(_list_panels(curves))
    columns = 2 if count in (2, 4) else min(3, count)
    return columns, -(-count // columns)


def _draw_panels(fig: Room, sweep: Swept, columns: int) -> None:
    """Draw the panels and the legend."""
    curves = sweep.speeds
    styles = styles_of([curve.algorithm for curve in curves], names=sweep.display_names)
    names = _list_panels(curves)
    handles = [*score_marks(styles), Line2D([], [], color=GREY, linestyle=FORMULA, linewidth=1, label="ideal link")]
    has_spare = len(names) % columns and columns > 1
    grid = paper.panels(fig, len(names) + bool(has_spare), columns, sharex=True, sharey=True)
    if has_spare:  # put the legend in the unused grid cell
        grid[len(names) - columns].tick_params(labelbottom=True)
        legend_axes = grid.pop()
        legend_axes.axis("off")
        legend_axes.legend(handles=handles, loc="center", frameon=False, fontsize=LABEL, labelspacing=0.7)
    else:
        paper.legend(fig, handles)
    for panel, name in zip(grid, names, strict=True):
        paper.heading(panel, name)
        for curve in curves:
            if place(curve) == name:
                _draw_curve(panel, curve, styles[curve.algorithm])
        panel.set_xscale("log")
        panel.xaxis.set_major_locator(LogLocator(10))
        panel.xaxis.set_minor_locator(NullLocator())
        panel.xaxis.set_major_formatter(FuncFormatter(_format_tick))
        panel.set_ylim(-3, 103)
        panel.set_yticks([0, 50, 90], ["0%", "50%", "90%"])
        panel.grid(color=GREY, alpha=0.25, linewidth=0.5)
    fig.supxlabel("link bandwidth (bit/s)", fontsize=LABEL)
    fig.supylabel("compute utilisation", fontsize=LABEL)


def _draw_curve(axes: Axes, curve: SpeedCurve, style: Style) -> None:
    rates = [point.rate for point in curve.points]
    x = np.geomspace(rates[0], rates[-1], 200).tolist()
    ideal = [100 * curve.share_by_formula(rate) for rate in x]
    axes.plot(x, ideal, color=style.colour, linestyle=FORMULA, linewidth=0.9)
    axes.plot(x, [100 * curve.share_at(rate) for rate in x], color=style.colour, linewidth=1.3, zorder=3)
    measured = [100 * point.pace.share for point in curve.points]
    axes.plot(rates, measured, **{**style.line, "linestyle": ""}, zorder=3)
    low, high = (100 * np.array(ends) for ends in zip(*(point.shares for point in curve.points), strict=True))
    axes.vlines(rates, low, high, color=style.colour, linewidth=1.3)


def _format_tick(rate: float, _: int) -> str:
    """Format a bandwidth as "100M" or "10G"."""
    return f"{rate / 1e9:g}G" if rate >= 1e9 else f"{rate / 1e6:g}M"
