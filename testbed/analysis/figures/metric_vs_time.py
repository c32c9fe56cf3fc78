"""Plot of the target metric against time and bytes sent, and helpers for drawing learning curves."""

from __future__ import annotations

import numpy as np
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, NullFormatter

from testbed.analysis.comparison import Comparison, Curve
from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.comparison import get_time_label
from testbed.analysis.figures.metric_axis import describe_off_scale, find_first_outage, set_score_axis
from testbed.analysis.figures.outages import draw_downtime, make_stall_handles, mark_stalls
from testbed.analysis.figures.paper_layout import LABEL_SIZE, PAGE_WIDTH, PaperFigure
from testbed.analysis.figures.styles import BLACK, LOG_SCALE_RATIO, Style, get_styles
from testbed.analysis.quantities import choose_byte_unit
from testbed.analysis.text.caption import describe_replica_scores
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.headline import format_headline
from testbed.record.results import Results

TARGET_GID = "target"
MARKER_SPACING = 0.12
"""Minimum distance between the markers of a curve, as a fraction of the axes width."""
MARKER_MARGIN = 0.03
"""Minimum distance of a marker from the frame, as a fraction of the axes height."""


def plot_metric_vs_time(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot the score against time and, at page width, against bytes sent. Return None if no model was evaluated."""
    comparison = Comparison.of(results)
    results = comparison.results
    if results.metrics.empty or comparison.steps.empty:
        return None
    summary, steps = comparison.summary, comparison.steps
    notes = ["Lines show the median over seeds and bands the range"] if results.done["seed"].nunique() > 1 else []
    show_bytes = width == PAGE_WIDTH and not results.messages.empty
    title = format_headline(summary, brief=True, advice=False)
    fig = paper.create_figure(comparison, title, 2.5, width, [*notes, describe_replica_scores(results)])
    grid = paper.add_panels(fig, 1 + show_bytes, 2, sharey=True)
    styles = get_styles(results)
    for curve in comparison.get_curves("time"):
        draw_curve(grid[0], curve, styles[curve.label])
    grid[0].set_xlim(0, summary.end_time)
    grid[0].set_xlabel(get_time_label(results), fontsize=LABEL_SIZE)
    if show_bytes:
        size, unit = choose_byte_unit(comparison.get_steps("sent")["sent"].max())
        draw_curves(grid[1], comparison.get_curves("sent"), styles, size)
        grid[1].set_xlabel(f"Total data sent ({unit})", fontsize=LABEL_SIZE)
    for axes in grid:
        draw_target(axes, summary.target)
    set_score_axis(grid[0], steps, summary.metric, summary.target, find_first_outage(results))
    draw_downtime(grid[0], results)
    mark_stalls(grid[0], steps, summary, styles)
    for axes in grid:
        place_markers(axes, styles)
    grid[0].set_ylabel(capitalise(summary.metric.label), fontsize=LABEL_SIZE)
    if off_scale := describe_off_scale(steps, grid[0].get_ylim(), summary.metric, summary.display_names):
        fig.caption += f" {off_scale}."
    labels = [result.algorithm for result in summary.algorithms if result.algorithm in set(steps["algorithm"])]
    handles = make_handles({label: styles[label] for label in labels}, summary.short_goal)
    paper.add_legend(fig, [*handles, *make_stall_handles(summary)])
    return fig


def draw_curves(axes: Axes, curves: list[Curve], styles: dict[str, Style], unit: float = 1.0) -> None:
    """Draw each algorithm's median and range, on a logarithmic x-axis if their extents differ widely."""
    for curve in curves:
        draw_curve(axes, curve, styles[curve.label], unit)
    x_ends = [curve.x[-1] for curve in curves]
    if x_ends and max(x_ends) > LOG_SCALE_RATIO * min(x_ends):
        axes.set_xscale("log")
        axes.xaxis.set_minor_formatter(NullFormatter())
    else:
        axes.set_xlim(left=0)
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.10g}"))


def draw_curve(axes: Axes, curve: Curve, style: Style, unit: float = 1.0) -> None:
    """Draw an algorithm's median as a step function and its range as a band. `place_markers` thins the markers."""
    axes.fill_between(curve.x / unit, curve.low, curve.high, step="post", color=style.colour, alpha=0.15, linewidth=0)
    axes.step(curve.x / unit, curve.median, where="post", label=curve.label, **style.line)


def place_markers(axes: Axes, styles: dict[str, Style]) -> None:
    """Space out the markers of each curve and omit markers that the frame would clip.

    Markers are staggered so that they do not overlap on nearby curves. The axis limits must be final.
    """
    to_axes = axes.transScale + axes.transLimits
    targets = [np.asarray(line.get_ydata())[0] for line in axes.get_lines() if line.get_gid() == TARGET_GID]
    for line in axes.get_lines():
        if style := styles.get(str(line.get_label())):
            x, y = to_axes.transform(np.asarray(line.get_xydata())).T
            inside = np.flatnonzero((y > MARKER_MARGIN) & (y < 1 - MARKER_MARGIN) & (x <= 1))
            for target in targets:  # a marker on the target line would look like the time to target
                is_clear = abs(y[inside] - to_axes.transform((1, target))[1]) > MARKER_MARGIN
                if is_clear.any():
                    inside = inside[is_clear]
            next_x = x[inside[0]] + MARKER_SPACING * (0.3 * style.index % 1) if len(inside) else 0.0
            indices = list(inside[-1:]) if len(inside) and x[inside[-1]] < next_x else []
            for index in inside:
                if x[index] >= next_x:
                    indices.append(index)
                    next_x = x[index] + MARKER_SPACING
            line.set_markevery([int(index) for index in indices])


def draw_target(axes: Axes, target: float) -> None:
    """Draw the target and a faint grid."""
    axes.axhline(target, color=BLACK, linestyle=(0, (4, 3)), linewidth=0.8, zorder=1.5, gid=TARGET_GID)
    axes.grid(axis="y", color="#e6e6e6", linewidth=0.6)


def make_handles(styles: dict[str, Style], target: str = "") -> list[Line2D]:
    """Return a legend handle for each algorithm, followed by one for the target line if `target` is given."""
    handles = [Line2D([], [], label=style.name, **style.line) for style in styles.values()]
    return [*handles, make_target_handle(target)] if target else handles


def make_target_handle(goal: str) -> Line2D:
    """Return the legend handle for the target line."""
    return Line2D([], [], color=BLACK, linestyle=(0, (4, 3)), linewidth=0.8, label=f"target {goal}")
