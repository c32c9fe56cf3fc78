"""Plot of the two factors of time to target: time per epoch and epochs to target."""

import math
from collections.abc import Mapping
from typing import Any

from matplotlib.axes import Axes

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, get_styles
from testbed.analysis.measures.algorithm_summary import Estimate, describe_interval
from testbed.analysis.quantities import format_number
from testbed.record.results import Results

Samples = Mapping[str, tuple[Mapping[int, float], Estimate]]
"""The value of each seed and their median, by label."""


def plot_epochs(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot time per epoch and epochs to target, fastest first. Return None without a target or the dataset's size."""
    comparison = Comparison.of(results)
    results = comparison.results
    if results.done.empty:
        return None
    summary = comparison.summary
    ranked = [row for row in summary.ranked if row.epoch]
    if not (ranked and summary.has_target):
        return None
    seeds = max(row.num_seeds for row in ranked)
    notes = ["At constant throughput, their product is the time to target"]
    if seeds > 1:
        notes.append(f"dots show seeds, bars the median and lines {describe_interval(seeds)}")
    columns = 2 if width == PAGE_WIDTH else 1
    height = (0.5 + 0.18 * len(ranked)) * 2 / columns
    epoch_times = {row.algorithm: (row.epoch_times, row.epoch) for row in ranked if row.epoch}
    num_epochs = {label: comparison.epochs_to_target[label] for label in epoch_times}
    title = f"Time per epoch, and the number of epochs to reach {summary.goal}"
    fig = paper.create_figure(comparison, title, height, width, notes)
    grid = paper.add_panels(fig, 2, columns)
    _draw_rows(grid[0], epoch_times, results)
    _draw_rows(grid[1], num_epochs, results)
    grid[0].set_xlabel("Time per epoch (s)", fontsize=LABEL_SIZE)
    grid[1].set_xlabel(f"Epochs to {summary.goal}", fontsize=LABEL_SIZE)
    for axes in grid:
        axes.tick_params(labelbottom=True)
    return fig


def _draw_rows(axes: Axes, samples: Samples, results: Results) -> None:
    """Draw a row per algorithm, annotated with its median or with a dash if the median is censored."""
    styles, x_max = get_styles(results), 0.0
    for row, (label, (by_seed, estimate)) in enumerate(samples.items()):
        kwargs: dict[str, Any] = {"color": styles[label].colour, "clip_on": False}
        finite = [value for value in by_seed.values() if math.isfinite(value)]
        if finite:  # an empty unclipped line would distort the layout
            axes.plot(finite, [row] * len(finite), "o", markersize=3.5, markeredgewidth=0, alpha=0.7, **kwargs)
        x_max = max([x_max, *finite])
        if math.isfinite(estimate.value) and len(by_seed) > 1:
            axes.plot([estimate.low, min(estimate.high, max(finite))], [row, row], linewidth=1.2, **kwargs)
            axes.plot([estimate.value] * 2, [row - 0.3, row + 0.3], color=BLACK, linewidth=1.4)
        text = format_number(estimate.value) if math.isfinite(estimate.value) else "-"
        axes.text(1.02, row, text, transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL_SIZE)
    axes.set_xlim(0, 1.06 * x_max or 1)
    axes.set_ylim(len(samples) - 0.5, -0.5)
    axes.set_yticks(range(len(samples)), [styles[label].name for label in samples])
    axes.grid(axis="x", color="#e6e6e6", linewidth=0.6)
