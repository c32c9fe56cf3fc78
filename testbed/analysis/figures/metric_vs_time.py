"""Plot of the target metric against time and bytes sent, and helpers for drawing learning curves."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, NullFormatter

from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.comparison import clock
from testbed.analysis.figures.metric_axis import outside_in_words, score_axis
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Sheet
from testbed.analysis.figures.styles import INK, LOG_FROM, Style, get_styles
from testbed.analysis.measures.curves import deciding_steps, mean_curve, with_payload
from testbed.analysis.measures.network_bytes import crossing
from testbed.analysis.measures.summary import Summary, summarise
from testbed.analysis.text.caption import replicas_in_words
from testbed.analysis.text.headline import answer, unit_of_bytes
from testbed.record.results import Results

BETWEEN_MARKS = 0.12
"""Minimum distance between the markers of a curve, as a fraction of the axes width."""
EDGE = 0.03
"""Minimum distance of a marker from the frame, as a fraction of the axes height."""


def over_time(results: Results, width: float = PAGE) -> Sheet | None:
    """Plot the score against time and, at page width, against bytes sent. Return None if no model was evaluated."""
    if results.metrics.empty or (steps := deciding_steps(results)).empty:
        return None
    summary = summarise(results)
    steps = with_payload(steps, crossing(results))
    size, unit = unit_of_bytes(steps["sent"].max())
    steps = steps.assign(sent=steps["sent"] / size)
    notes = ["Lines show the mean over seeds and bands the range"] if results.done["seed"].nunique() > 1 else []
    show_bytes = width == PAGE and not results.messages.empty
    # The caption already warns about excluded runs and undelivered models.
    title = answer(replace(summary.with_display_names(), lost=(), undelivered=""))
    fig = paper.sheet(results, title, 2.5, width, [*notes, replicas_in_words(results)])
    grid = paper.panels(fig, 1 + show_bytes, 2, sharey=True)
    styles = get_styles(results)
    _draw_time_panel(grid[0], steps, summary, styles)
    grid[0].set_xlabel(clock(results), fontsize=LABEL)
    if show_bytes:
        curves(grid[1], steps, "sent", styles)
        grid[1].set_xlabel(f"total data sent ({unit})", fontsize=LABEL)
    for axes in grid:
        score_lines(axes, summary.target)
    score_axis(grid[0], steps, summary.metric, summary.target)
    for axes in grid:
        mark_curves(axes, styles)
    grid[0].set_ylabel(summary.metric.words, fontsize=LABEL)
    if off_scale := outside_in_words(steps, grid[0].get_ylim(), summary.metric, summary.display_names):
        fig.caption += f" {off_scale}."
    labels = [result.algorithm for result in summary.algorithms if result.algorithm in set(steps["algorithm"])]
    paper.legend(fig, [*score_marks({label: styles[label] for label in labels}), target_mark(summary.short_goal)])
    return fig


def curves(axes: Axes, steps: pd.DataFrame, column: str, styles: dict[str, Style]) -> None:
    """Draw each algorithm's mean and range, on a logarithmic x-axis if their extents differ widely.

    A curve starts once every seed has published a trained model.
    """
    x_ends = []
    steps = steps[steps[column] > 0]
    for label, runs in steps.groupby("algorithm", sort=False):
        last = float(runs.groupby("seed")[column].max().min())
        curve = mean_curve(runs, over=column)
        curve = curve[curve[column] <= last]
        if curve.empty:
            continue
        score_curve(axes, str(label), curve, column, styles[str(label)])
        x_ends.append(last)
    if x_ends and max(x_ends) > LOG_FROM * min(x_ends):
        axes.set_xscale("log")
        axes.xaxis.set_minor_formatter(NullFormatter())
    else:
        axes.set_xlim(left=0)
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.10g}"))


def score_curve(axes: Axes, label: str, curve: pd.DataFrame, column: str, style: Style) -> None:
    """Draw an algorithm's mean as a step function and its range as a band. `place_markers` thins the markers."""
    x, low, high, mean = (curve[name].to_numpy(float) for name in (column, "low", "high", "mean"))
    axes.fill_between(x, low, high, step="post", color=style.colour, alpha=0.15, linewidth=0)
    axes.step(x, mean, where="post", label=label, **style.line)


def mark_curves(axes: Axes, styles: dict[str, Style]) -> None:
    """Space out the markers of each curve and omit those that the frame would clip.

    Markers are staggered so that nearby curves do not hide each other's. The axis limits must be final.
    """
    for line in axes.get_lines():
        if style := styles.get(str(line.get_label())):
            x, y = (axes.transScale + axes.transLimits).transform(np.asarray(line.get_xydata())).T
            inside = np.flatnonzero((y > EDGE) & (y < 1 - EDGE) & (x <= 1))
            next_x = x[inside[0]] + BETWEEN_MARKS * (0.3 * style.place % 1) if len(inside) else 0.0
            indices = list(inside[-1:]) if len(inside) and x[inside[-1]] < next_x else []
            for index in inside:
                if x[index] >= next_x:
                    indices.append(index)
                    next_x = x[index] + BETWEEN_MARKS
            line.set_markevery([int(index) for index in indices])


def score_lines(axes: Axes, target: float) -> None:
    """Draw the target and a faint grid."""
    axes.axhline(target, color=INK, linestyle=(0, (4, 3)), linewidth=0.8, zorder=1.5)
    axes.grid(axis="y", color="#e6e6e6", linewidth=0.6)


def score_marks(styles: dict[str, Style]) -> list[Line2D]:
    """Return a legend handle for each algorithm."""
    return [Line2D([], [], label=style.name, **style.line) for style in styles.values()]


def target_mark(goal: str) -> Line2D:
    """Return the legend handle for the target line."""
    return Line2D([], [], color=INK, linestyle=(0, (4, 3)), linewidth=0.8, label=f"target {goal}")


def _draw_time_panel(axes: Axes, steps: pd.DataFrame, summary: Summary, styles: dict[str, Style]) -> None:
    """Draw each algorithm's curve up to the end of its last run."""
    for label, runs in steps.groupby("algorithm", sort=False):
        end = summary.ends.get(str(label), summary.horizon)
        curve = mean_curve(runs, np.unique(np.append(runs["time"].to_numpy(float), end)))
        score_curve(axes, str(label), curve, "time", styles[str(label)])
    axes.set_xlim(0, max(summary.ends.get(result.algorithm, summary.horizon) for result in summary.algorithms))
