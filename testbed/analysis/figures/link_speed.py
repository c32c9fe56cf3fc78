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
from testbed.analysis.figures.metric_vs_time import make_handles
from testbed.analysis.figures.paper_layout import LABEL_SIZE, PAGE_WIDTH, FigureLike, PaperFigure
from testbed.analysis.figures.screen_layout import create_screen_figure
from testbed.analysis.figures.styles import GREY, Style, assign_styles
from testbed.analysis.measures.link_speed import BandwidthCurve
from testbed.analysis.measures.sweep import SweepSummary
from testbed.analysis.text.link_speed import format_axis_values, format_bandwidth_headline
from testbed.record.results import Results

NOTES = ["Dashed: ideal link (transfer time = size / bandwidth, without latency or packet loss)"]
IDEAL_DASH = (0, (3, 2))
"""Dash pattern of the ideal-link curves."""


@escape_text
def plot_bandwidth_screen(sweep: SweepSummary, example: Results) -> Figure:
    """Plot the screen figure, with a panel for each combination of the other matrix axes."""
    columns, rows = _get_grid_shape(sweep.bandwidth_curves)
    fig = create_screen_figure(*_describe_sweep(sweep, example), 0.4 + 1.9 * rows, NOTES)
    _draw_panels(fig, sweep, columns)
    return fig.figure


@escape_text
def plot_bandwidth(sweep: SweepSummary, example: Results, width: float = PAGE_WIDTH) -> PaperFigure:
    """Plot the publication figure, with a panel for each combination of the other matrix axes."""
    curves = sweep.bandwidth_curves
    columns, rows = _get_grid_shape(curves) if width == PAGE_WIDTH else (1, len(_list_panels(curves)))
    fig = paper.create_figure(*_describe_sweep(sweep, example), 0.4 + 1.6 * rows, width, NOTES)
    _draw_panels(fig, sweep, columns)
    return fig


def _describe_sweep(sweep: SweepSummary, example: Results) -> tuple[Results, str]:
    """Return the results that the caption describes, and the title."""
    title = format_bandwidth_headline(sweep.with_display_names().bandwidth_curves)
    return replace(example, experiment=f"{sweep.name}, first configuration"), title


def _list_panels(curves: Sequence[BandwidthCurve]) -> list[str]:
    """Return the panel titles."""
    return list(dict.fromkeys(map(format_axis_values, curves)))


def _get_grid_shape(curves: Sequence[BandwidthCurve]) -> tuple[int, int]:
    """Return the number of panel columns and rows at page width."""
    count = len(_list_panels(curves))
    columns = 2 if count in (2, 4) else min(3, count)
    return columns, -(-count // columns)


def _draw_panels(fig: FigureLike, sweep: SweepSummary, columns: int) -> None:
    """Draw the panels and the legend."""
    curves = sweep.bandwidth_curves
    styles = assign_styles([curve.algorithm for curve in curves], names=sweep.display_names)
    names = _list_panels(curves)
    handles = [*make_handles(styles), Line2D([], [], color=GREY, linestyle=IDEAL_DASH, linewidth=1, label="ideal link")]
    has_spare = len(names) % columns and columns > 1
    grid = paper.add_panels(fig, len(names) + bool(has_spare), columns, sharex=True, sharey=True)
    if has_spare:  # put the legend in the unused grid cell
        grid[len(names) - columns].tick_params(labelbottom=True)
        legend_axes = grid.pop()
        legend_axes.axis("off")
        legend_axes.legend(handles=handles, loc="center", frameon=False, fontsize=LABEL_SIZE, labelspacing=0.7)
    else:
        paper.add_legend(fig, handles)
    for panel, name in zip(grid, names, strict=True):
        paper.set_title(panel, name)
        for curve in curves:
            if format_axis_values(curve) == name:
                _draw_curve(panel, curve, styles[curve.algorithm])
        panel.set_xscale("log")
        panel.xaxis.set_major_locator(LogLocator(10))
        panel.xaxis.set_minor_locator(NullLocator())
        panel.xaxis.set_major_formatter(FuncFormatter(_format_tick))
        panel.set_ylim(-3, 103)
        panel.set_yticks([0, 50, 90], ["0%", "50%", "90%"])
        panel.grid(color=GREY, alpha=0.25, linewidth=0.5)
    fig.supxlabel("link bandwidth (bit/s)", fontsize=LABEL_SIZE)
    fig.supylabel("compute utilisation", fontsize=LABEL_SIZE)


def _draw_curve(axes: Axes, curve: BandwidthCurve, style: Style) -> None:
    rates = [point.rate for point in curve.points]
    x = np.geomspace(rates[0], rates[-1], 200).tolist()
    ideal = [100 * curve.ideal_utilisation(rate) for rate in x]
    axes.plot(x, ideal, color=style.colour, linestyle=IDEAL_DASH, linewidth=0.9)
    axes.plot(x, [100 * curve.interpolate(rate) for rate in x], color=style.colour, linewidth=1.3, zorder=3)
    measured = [100 * point.stats.utilisation for point in curve.points]
    axes.plot(rates, measured, **{**style.line, "linestyle": ""}, zorder=3)
    low, high = (100 * np.array(ends) for ends in zip(*(point.interval for point in curve.points), strict=True))
    axes.vlines(rates, low, high, color=style.colour, linewidth=1.3)


def _format_tick(rate: float, _: int) -> str:
    """Format a bandwidth as "100M" or "10G"."""
    return f"{rate / 1e9:g}G" if rate >= 1e9 else f"{rate / 1e6:g}M"
