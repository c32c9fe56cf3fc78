"""Plot of compute utilisation against bandwidth, compared with an ideal link."""

from collections.abc import Mapping, Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, LogLocator, NullLocator

from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, FigureLike, PaperFigure
from testbed.analysis.figures.drawing.screen_layout import MAX_TITLE_CHARS, create_screen_figure
from testbed.analysis.figures.drawing.styles import GREY, Style, assign_styles
from testbed.analysis.figures.metric_vs_time import make_handles
from testbed.analysis.measures.cost.link_speed import BandwidthCurve
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.caption import describe_setup
from testbed.analysis.text.link_speed import format_bandwidth_headline
from testbed.record.results import Results

NOTES = [
    "The curves show compute utilisation against bandwidth",
    "dashed lines are an ideal link, whose transfer time is size / bandwidth, without latency or packet loss",
]
IDEAL_DASH = (0, (3, 2))
"""Dash pattern of the ideal-link curves."""
Panels = Mapping[str, Mapping[str, BandwidthCurve]]
"""Curves by panel title and legend label."""


@escape_text
def plot_bandwidth_screen(sweep: SweepSummary, example: Results | Sequence[Results]) -> Figure:
    """Plot the screen figure, with the panels of `group_panels`."""
    panels = group_panels(sweep.bandwidth_curves)
    columns, rows = _get_grid_shape(panels)
    setup, finding = describe_setup(sweep, example), _format_title(sweep)
    title = finding if len(finding) <= MAX_TITLE_CHARS else "Compute utilisation against bandwidth"
    fig = create_screen_figure(setup, title, 0.4 + 1.9 * rows)
    assert isinstance(fig.figure, PaperFigure)
    paper.set_caption(fig.figure, finding, NOTES)
    draw_panels(fig, panels, columns, sweep.display_names)
    return fig.figure


@escape_text
def plot_bandwidth(sweep: SweepSummary, example: Results | Sequence[Results], width: float = PAGE_WIDTH) -> PaperFigure:
    """Plot the publication figure, with the panels of `group_panels`."""
    panels = group_panels(sweep.bandwidth_curves)
    columns, rows = _get_grid_shape(panels) if width == PAGE_WIDTH else (1, len(panels))
    fig = paper.create_figure(describe_setup(sweep, example), _format_title(sweep), 0.4 + 1.6 * rows, width, NOTES)
    draw_panels(fig, panels, columns, sweep.display_names)
    return fig


def _format_title(sweep: SweepSummary) -> str:
    return format_bandwidth_headline(sweep.with_display_names().bandwidth_curves)


def group_panels(curves: Sequence[BandwidthCurve]) -> Panels:
    """Group curves into a panel per combination of the other matrix axes, with a line per algorithm.

    With a single algorithm, the lines compare the values of the last axis instead.
    """
    by_algorithm = len({curve.algorithm for curve in curves}) > 1 or not curves[0].axis_values
    panels: dict[str, dict[str, BandwidthCurve]] = {}
    for curve in curves:
        names = list(curve.axis_values.values())
        if by_algorithm:
            names.append(curve.algorithm)
        *title, label = names
        panels.setdefault(", ".join(title), {})[label] = curve
    return panels


def _get_grid_shape(panels: Panels) -> tuple[int, int]:
    """Return the number of panel columns and rows at page width."""
    columns = 2 if len(panels) in (2, 4) else min(3, len(panels))
    return columns, -(-len(panels) // columns)


def draw_panels(fig: FigureLike, panels: Panels, columns: int, names: Mapping[str, str]) -> None:
    """Draw the panels and the legend. `names` maps legend labels to display names."""
    styles = assign_styles([label for curves in panels.values() for label in curves], names=names)
    handles = [*make_handles(styles), Line2D([], [], color=GREY, linestyle=IDEAL_DASH, linewidth=1, label="ideal link")]
    has_spare = len(panels) % columns and columns > 1
    grid = paper.add_panels(fig, len(panels) + bool(has_spare), columns, sharex=True, sharey=True)
    if has_spare:  # put the legend in the unused grid cell
        grid[len(panels) - columns].tick_params(labelbottom=True)
        legend_axes = grid.pop()
        legend_axes.axis("off")
        legend_axes.legend(handles=handles, loc="center", frameon=False, fontsize=LABEL_SIZE, labelspacing=0.7)
    else:
        paper.add_legend(fig, handles)
    rates = [point.rate for curves in panels.values() for curve in curves.values() for point in curve.points]
    subs = (1,) if max(rates) >= 100 * min(rates) else (1, 2, 5)  # a narrow range may contain only one power of ten
    for panel, (title, curves) in zip(grid, panels.items(), strict=True):
        paper.set_title(panel, title)
        _draw_ideal_links(panel, curves, styles)
        for label, curve in curves.items():
            _draw_curve(panel, curve, styles[label])
        panel.set_xscale("log")
        panel.xaxis.set_major_locator(LogLocator(10, subs))
        panel.xaxis.set_minor_locator(NullLocator())
        panel.xaxis.set_major_formatter(FuncFormatter(_format_tick))
        panel.set_ylim(-3, 103)
        panel.set_yticks([0, 50, 90], ["0%", "50%", "90%"])
        panel.grid(color=GREY, alpha=0.25, linewidth=0.5)
    fig.supxlabel("Bandwidth (Mbit/s)", fontsize=LABEL_SIZE)
    fig.supylabel("Compute utilisation", fontsize=LABEL_SIZE)


def _draw_ideal_links(axes: Axes, curves: Mapping[str, BandwidthCurve], styles: Mapping[str, Style]) -> None:
    """Draw each curve's ideal link in its colour, or a single grey line if they all coincide."""
    first, *others = curves.values()
    shared = bool(others) and all(map(first.has_same_ideal, others))
    for label, curve in list(curves.items())[: 1 if shared else None]:
        x = _sample_rates(curve)
        ideal = [100 * curve.ideal_utilisation(rate) for rate in x]
        axes.plot(x, ideal, color=GREY if shared else styles[label].colour, linestyle=IDEAL_DASH, linewidth=0.9)


def _sample_rates(curve: BandwidthCurve) -> list[float]:
    return list(np.geomspace(curve.points[0].rate, curve.points[-1].rate, 200))


def _draw_curve(axes: Axes, curve: BandwidthCurve, style: Style) -> None:
    rates = [point.rate for point in curve.points]
    x = _sample_rates(curve)
    axes.plot(x, [100 * curve.interpolate(rate) for rate in x], color=style.colour, linewidth=1.3, zorder=3)
    measured = [100 * point.stats.utilisation for point in curve.points]
    axes.plot(rates, measured, **{**style.line, "linestyle": ""}, zorder=3)
    low, high = (100 * np.array(ends) for ends in zip(*(point.interval for point in curve.points), strict=True))
    axes.vlines(rates, low, high, color=style.colour, linewidth=1.3)


def _format_tick(rate: float, _: int) -> str:
    return f"{rate / 1e6:,.10g}"
