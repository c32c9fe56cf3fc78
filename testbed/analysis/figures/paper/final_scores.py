"""Strip plot of the final scores, showing each seed, the mean and its interval."""

import math
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import MaxNLocator

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, get_styles
from testbed.analysis.figures.paper.time_to_target import JITTER
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, describe_interval
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.headline import format_title
from testbed.analysis.text.outcomes import format_final_cell
from testbed.record.results import Results


def plot_final_scores(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot a row per algorithm, best first. Return None if a target ranks the algorithms instead."""
    comparison = Comparison.of(results)
    if not comparison.has_final_scores or comparison.summary.has_target:
        return None
    summary = comparison.summary
    rows = summary.algorithms
    seeds = max(row.num_seeds for row in rows)
    notes = ["Dots show each algorithm's score"]
    if seeds > 1:
        notes = [f"Dots show the score of each seed, bars the mean and lines {describe_interval(seeds)}"]
    fig = paper.create_figure(comparison, format_title(summary), 0.5 + 0.18 * len(rows), width, notes)
    (axes,) = paper.add_panels(fig, 1, 1)
    styles = get_styles(comparison.results)
    for index, row in enumerate(rows):
        _draw_row(axes, index, row, styles[row.algorithm].colour)
        text = format_final_cell(summary, row, interval=False)
        axes.text(1.02, index, text, transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL_SIZE)
    axes.xaxis.set_major_locator(MaxNLocator(5, steps=[1, 2, 5, 10]))
    axes.xaxis.set_major_formatter(lambda score, _: summary.metric.format_value(round(score, 12)))
    axes.set_ylim(len(rows) - 0.5, -0.5)
    axes.set_yticks(range(len(rows)), [styles[row.algorithm].name for row in rows])
    axes.grid(axis="x", color="#e6e6e6", linewidth=0.6)
    axes.set_xlabel(f"{capitalise(summary.metric.label)} after {summary.budget}", fontsize=LABEL_SIZE)
    return fig


def _draw_row(axes: Axes, index: int, row: AlgorithmSummary, colour: str) -> None:
    """Draw one algorithm's seeds, interval and mean."""
    style: dict[str, Any] = {"color": colour, "clip_on": False}
    scores = list(filter(math.isfinite, row.finals.values()))
    if scores:  # an empty unclipped line would distort the layout
        heights = index + np.linspace(-JITTER, JITTER, len(scores)) if len(scores) > 1 else [index]
        axes.plot(scores, heights, "o", markersize=3.5, markeredgewidth=0, alpha=0.7, zorder=3, **style)
    if row.final and math.isfinite(row.final.value) and row.num_seeds > 1:
        axes.plot([row.final.low, row.final.high], [index, index], linewidth=1.2, zorder=2, **style)
        axes.plot([row.final.value] * 2, [index - 0.3, index + 0.3], color=BLACK, linewidth=1.4, zorder=4)
