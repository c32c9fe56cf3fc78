"""Strip plot of time to target, showing each seed, the median and its interval."""

import math
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import LogLocator

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, LOG_SCALE_RATIO, get_styles
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, describe_interval
from testbed.analysis.text.axis_labels import format_time_label
from testbed.analysis.text.headline import format_title
from testbed.analysis.text.outcomes import format_outcome
from testbed.record.results import Results

JITTER = 0.22
"""Vertical jitter in rows. Times are rounded up to the next evaluation, so seeds often coincide."""


def plot_time_to_target(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot a row per algorithm, fastest first. Return None if no run reached the target.

    Censored runs are drawn as hollow triangles at the horizon.
    """
    comparison = Comparison.of(results)
    results = comparison.results
    if results.done.empty:
        return None
    summary = comparison.summary
    if not any(result.num_reached for result in summary.algorithms):
        return None
    seeds = max(result.num_seeds for result in summary.algorithms)
    notes = ["Dots show each algorithm's time"]
    if seeds > 1:
        notes = [f"Dots show the time of each seed, bars the median and lines {describe_interval(seeds)}"]
    limits = {result.limit for result in summary.algorithms if result.num_reached < result.num_seeds}
    if limits:
        suffix = f"within {max(limits):g} s" if len(limits) == 1 else "before they ended"
        notes.append(f"hollow triangles mark runs that did not reach the target {suffix}")
    title = format_title(summary)
    fig = paper.create_figure(comparison, title, 0.5 + 0.18 * len(summary.algorithms), width, notes)
    (axes,) = paper.add_panels(fig, 1, 1)
    times = [time for result in summary.algorithms for time in result.times.values() if math.isfinite(time)]
    end = max(times + list(limits))
    if min(times) > 0 and end > LOG_SCALE_RATIO * min(times):
        axes.set_xscale("log")
        axes.set_xlim(min(times) / 1.25, 1.25 * end)
        axes.xaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
        axes.xaxis.set_major_formatter("{x:g}")
        axes.xaxis.set_minor_formatter("")
    else:
        axes.set_xlim(0, 1.06 * end)
    styles = get_styles(results)
    for row, result in enumerate(summary.algorithms):
        _draw_row(axes, row, result, styles[result.algorithm].colour)
        text = format_outcome(result)
        axes.text(1.02, row, text, transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL_SIZE)
    axes.set_ylim(len(summary.algorithms) - 0.5, -0.5)
    axes.set_yticks(range(len(summary.algorithms)), [styles[result.algorithm].name for result in summary.algorithms])
    axes.grid(axis="x", color="#e6e6e6", linewidth=0.6)
    axes.set_xlabel(format_time_label(summary), fontsize=LABEL_SIZE)
    return fig


def _draw_row(axes: Axes, row: int, result: AlgorithmSummary, colour: str) -> None:
    """Draw one algorithm's interval, seeds and median."""
    kwargs: dict[str, Any] = {"color": colour, "clip_on": False}
    if result.num_reached:
        ends = [min(end, result.limit) for end in (result.time.low, result.time.high)]
        axes.plot(ends, [row, row], linewidth=1.2, zorder=2, **kwargs)
    reached = [time for time in result.times.values() if math.isfinite(time)]
    if reached:  # an empty unclipped line would distort the layout
        heights = row + np.linspace(-JITTER, JITTER, len(reached)) if len(reached) > 1 else [row]
        axes.plot(reached, heights, "o", markersize=3.5, markeredgewidth=0, alpha=0.7, zorder=3, **kwargs)
    if len(reached) < result.num_seeds:
        axes.plot(result.limit, row, ">", markersize=5, markerfacecolor="white", zorder=3, **kwargs)
    if math.isfinite(result.time.value) and result.num_seeds > 1:
        axes.plot([result.time.value] * 2, [row - 0.3, row + 0.3], color=BLACK, linewidth=1.4, zorder=4)
