"""The figure of a partition: how many samples of each class every worker holds."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from testbed.analysis.figures.comparison import save
from testbed.analysis.figures.fonts import escape_text
from testbed.analysis.figures.inline import InlineFigure
from testbed.analysis.figures.styles import COLOURS, GREY, INK, plain
from testbed.analysis.measures.label_skew import skew_in_words
from testbed.analysis.text.workload import partition_in_words, shown_name
from testbed.record.results import Results

MOST_NAMES = 40
"""workers whose names fit below the axis."""
SIZE = (10.0, 5.2)
"""inches."""
WIDTH, HEIGHT = 0.9, 0.56
"""of the panels, in fractions of the figure."""


def draw_holdings(results: Results, folder: Path) -> list[Path]:
    """Write `partition.png` and `.pdf` into `folder`; nothing if no run recorded its partition."""
    figure = holdings_figure(results)
    return save(figure, folder, "partition") if figure else []


@escape_text
def holdings_figure(results: Results) -> Figure | None:
    """Draw a bubble per worker and class, and above them a bar per worker; only the bars where there are no classes.

    Runs with the same seed share their partition, so the first finished run stands for its seed.
    """
    if results.done.empty:
        return None
    label, seed = results.done.iloc[0][["algorithm", "seed"]]
    run, rows = results.specs[label, seed], results.classes
    rows = rows[(rows["algorithm"] == label) & (rows["seed"] == seed)]
    if rows.empty:
        return None
    held = rows.pivot(index="label", columns="node", values="samples")[list(run.network.workers)]
    figure = InlineFigure(figsize=SIZE, facecolor="white")
    FigureCanvasAgg(figure)
    load = run.workload
    title = f"What each worker holds: {shown_name(load.data)}, {partition_in_words(load.partition, load.partition_by)}"
    figure.text(0.015, 0.97, title, fontsize=11.5, fontweight="bold", color=INK, va="top")
    others = "; other seeds partition differently" if results.done["seed"].nunique() > 1 else ""
    text = f"{results.experiment}, seed {seed}{others}."
    if len(held) > 1:
        text += f" A bubble's area is the number of samples, at most {held.to_numpy().max():,}."
        text += f"\n{skew_in_words(held, load.partition)}"
        below = figure.add_axes((0.075, 0.12, WIDTH, HEIGHT))
        _bubbles(below, held)
        _totals(figure.add_axes((0.075, 0.71, WIDTH, 0.11), sharex=below), held)
    else:
        only = figure.add_axes((0.075, 0.12, WIDTH, 0.7))
        _totals(only, held)
        _workers(only, held)
    figure.text(0.015, 0.915, text, fontsize=8.5, color=GREY, va="top")
    return figure


def _bubbles(axes: Axes, held: pd.DataFrame) -> None:
    """Draw one per worker and class; the largest just fits its cell."""
    classes, workers = held.shape
    cell = 72 * min(SIZE[0] * WIDTH / workers, SIZE[1] * HEIGHT / classes)  # points
    amounts = held.to_numpy(dtype=float)
    row, column = np.nonzero(amounts)
    areas = (0.95 * cell) ** 2 * amounts[row, column] / amounts.max()
    axes.scatter(column, row, s=areas, color=COLOURS[0], linewidth=0, zorder=2)
    axes.set_xlim(-0.5, workers - 0.5)
    axes.set_ylim(-0.5, classes - 0.5)
    axes.set_yticks(range(classes), [str(label) for label in held.index])
    _workers(axes, held)
    axes.set_ylabel("class", fontsize=9.5)
    axes.grid(color="#ececec", linewidth=0.7)
    plain(axes)


def _workers(axes: Axes, held: pd.DataFrame) -> None:
    """Label the axis with workers' names, if they fit."""
    workers = held.shape[1]
    if workers <= MOST_NAMES:
        longest = max(len(str(name)) for name in held.columns)
        rotation = 90 if workers * longest > 90 else 0
        axes.set_xticks(range(workers), list(held.columns), rotation=rotation)
        axes.tick_params(axis="x", labelbottom=True)
    else:
        axes.xaxis.set_major_locator(MaxNLocator(10, integer=True))
        axes.set_xlabel("worker's rank", fontsize=9.5)


def _totals(axes: Axes, held: pd.DataFrame) -> None:
    """Draw a bar per worker."""
    totals = held.sum().to_numpy(dtype=float)
    axes.bar(range(len(totals)), totals, width=0.6, color=GREY)
    axes.set_yticks([0, totals.max()], ["0", f"{totals.max():,.0f}"])
    axes.tick_params(axis="x", bottom=False, labelbottom=False)
    axes.set_ylabel("samples", fontsize=9.5)
    plain(axes)
