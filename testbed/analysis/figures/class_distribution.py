"""Bubble chart of the number of samples per class and worker."""

from pathlib import Path

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure

from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.figures.drawing.fonts import elide, escape_text, measure_text
from testbed.analysis.figures.drawing.inline import InlineFigure
from testbed.analysis.figures.drawing.styles import BLACK, GREY, SLATE, style_axes
from testbed.analysis.figures.drawing.worker_groups import MAX_WORKERS, average_similar_workers
from testbed.analysis.measures.classes import name_classes, varies_by_seed
from testbed.analysis.measures.label_skew import describe_skew
from testbed.analysis.quantities import format_number
from testbed.analysis.text.workload import describe_partition, strip_directory
from testbed.record.results import Results

MAX_LABELS = MAX_WORKERS
"""Maximum number of workers that are shown individually."""
FIGSIZE = (10.0, 5.2)
"""Figure size in inches."""
WIDTH, HEIGHT = 0.9, 0.56
"""Panel size as a fraction of the figure size."""
NAME_SIZE = 9.0
MAX_NAME_WIDTH = 130.0
"""Font size of a class's name, and the width at which it is elided, in points."""


def save_class_distribution(results: Results, out_dir: Path) -> list[Path]:
    """Write `partition.png` and `partition.pdf` if a partition was recorded, and return their paths."""
    figure = plot_class_distribution(results)
    return save_figure(figure, out_dir, "partition") if figure else []


@escape_text
def plot_class_distribution(results: Results) -> Figure | None:
    """Plot per-class sample counts as bubbles and per-worker totals as bars. Unlabelled data has only the bars.

    The figure shows the first finished run. All runs with the same seed have the same partition.
    """
    if results.done.empty:
        return None
    label, seed = results.done.iloc[0][["algorithm", "seed"]]
    run, rows = results.specs[label, seed], results.classes
    rows = rows[(rows["algorithm"] == label) & (rows["seed"] == seed)]
    if rows.empty:
        return None
    counts = rows.pivot(index="label", columns="node", values="samples")[list(run.network.workers)]
    figure = InlineFigure(figsize=FIGSIZE, facecolor="white")
    FigureCanvasAgg(figure)
    partition = describe_partition(run.workload.partition, run.workload.partition_by)
    title = f"Data partition: {strip_directory(run.workload.data)}, {partition}"
    figure.text(0.015, 0.97, title, fontsize=11.5, fontweight="bold", color=BLACK, va="top")
    suffix = "; the partition varies by seed" if varies_by_seed(results) else ""
    text = f"{results.experiment}, seed {seed}{suffix}."
    skew, num_workers = describe_skew(counts, run.workload.partition), counts.shape[1]
    if num_workers > MAX_LABELS:
        counts = average_similar_workers(counts)
    if len(counts) > 1:
        text += f" Bubble area is proportional to the sample count (maximum {format_number(counts.to_numpy().max())})."
        text += f"\n{skew}"
        names = name_classes(results, label, seed, counts.index)
        counts.index = pd.Index([elide(name, NAME_SIZE, MAX_NAME_WIDTH) for name in names])
        name_width = max(measure_text(name, NAME_SIZE) for name in counts.index) / 72 / FIGSIZE[0]
        left = max(0.075, 0.045 + name_width)
        width = WIDTH - (left - 0.075)
        bubble_axes = figure.add_axes((left, 0.12, width, HEIGHT))
        _draw_bubbles(bubble_axes, counts)
        _draw_totals(figure.add_axes((left, 0.71, width, 0.11), sharex=bubble_axes), counts)
    else:
        bar_axes = figure.add_axes((0.075, 0.12, WIDTH, 0.7))
        _draw_totals(bar_axes, counts)
        _label_workers(bar_axes, counts)
    if num_workers > MAX_LABELS:
        order = "most frequent class" if len(counts) > 1 else "sample count"
        figure.axes[0].set_xlabel(f"Group (means over {num_workers:,} workers, sorted by {order})", fontsize=9.5)
    figure.text(0.015, 0.915, text, fontsize=8.5, color=GREY, va="top")
    return figure


def _draw_bubbles(axes: Axes, counts: pd.DataFrame) -> None:
    """Draw a bubble per worker and class, scaled so that the largest fills its cell."""
    num_classes, num_workers = counts.shape
    cell = 72 * min(FIGSIZE[0] * axes.get_position().width / num_workers, FIGSIZE[1] * HEIGHT / num_classes)  # points
    values = counts.to_numpy(dtype=float)
    row, column = np.nonzero(values)
    areas = (0.95 * cell) ** 2 * values[row, column] / values.max()
    axes.scatter(column, row, s=areas, color=SLATE, linewidth=0, zorder=2)
    axes.set_xlim(-0.5, num_workers - 0.5)
    axes.set_ylim(-0.5, num_classes - 0.5)
    stride = -(-num_classes // 20)
    axes.set_yticks(range(0, num_classes, stride), [str(label) for label in counts.index[::stride]])
    _label_workers(axes, counts)
    axes.set_ylabel("Class", fontsize=9.5)
    axes.grid(color="#ececec", linewidth=0.7)
    style_axes(axes)


def _label_workers(axes: Axes, counts: pd.DataFrame) -> None:
    rotation = 90 if counts.shape[1] * max(len(str(name)) for name in counts.columns) > 90 else 0
    axes.set_xticks(range(counts.shape[1]), list(counts.columns), rotation=rotation)
    axes.tick_params(axis="x", labelbottom=True)


def _draw_totals(axes: Axes, counts: pd.DataFrame) -> None:
    """Draw a bar per worker."""
    totals = counts.sum().to_numpy(dtype=float)
    axes.bar(range(len(totals)), totals, width=0.6, color=GREY)
    axes.set_yticks([0, totals.max()], ["0", f"{totals.max():,.0f}"])
    axes.tick_params(axis="x", bottom=False, labelbottom=False)
    axes.set_ylabel("Samples", fontsize=9.5)
    style_axes(axes)
