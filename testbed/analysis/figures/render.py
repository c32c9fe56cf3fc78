"""Rendering of all publication figures and their captions to files."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TypeAlias

from testbed.analysis.exports import in_latex
from testbed.analysis.figures.breakdown import breakdown
from testbed.analysis.figures.comparison import save
from testbed.analysis.figures.energy import energy_to_accuracy
from testbed.analysis.figures.epochs import epochs
from testbed.analysis.figures.layout import lay_out
from testbed.analysis.figures.local_steps import local_steps
from testbed.analysis.figures.metric_vs_rounds import over_rounds
from testbed.analysis.figures.metric_vs_time import over_time
from testbed.analysis.figures.paper_layout import COLUMN, PAGE, Sheet
from testbed.analysis.figures.peer_selection import policy
from testbed.analysis.figures.speedups import speedups
from testbed.analysis.figures.staleness import staleness
from testbed.analysis.figures.time_to_target import time_to_target
from testbed.analysis.figures.timeline import timeline
from testbed.analysis.figures.traffic import traffic
from testbed.analysis.figures.utilisation_map import load_map
from testbed.atomic_write import write_whole
from testbed.record.results import Results

Drawing: TypeAlias = Callable[..., Sheet | None]
"""Plot function that accepts a `width` keyword argument."""

COMPARISONS: dict[str, Drawing] = {
    "time_to_target": time_to_target,
    "epochs": epochs,
    "over_time": over_time,
    "speedups": speedups,
    "over_rounds": over_rounds,
    "energy_to_accuracy": energy_to_accuracy,
    "breakdown": breakdown,
    "policy": policy,
    "local_steps": local_steps,
    "staleness": staleness,
}
"""Figures that are plotted once per experiment, keyed by file stem."""
OF_ONE_RUN: dict[str, Drawing] = {"timeline": timeline, "traffic": traffic, "load_map": load_map}
"""Figures that are plotted for the first finished run of each algorithm, keyed by file stem."""
WIDTHS = {"": PAGE, "column": COLUMN}
"""Figure width for each output subdirectory."""


def draw_figures(results: Results, folder: Path) -> list[Path]:
    """Write every figure for which data was recorded, and return the paths."""
    labels = list(dict.fromkeys(results.done["algorithm"]))
    plots: dict[str, Drawing] = {stem: partial(plot, results) for stem, plot in COMPARISONS.items()}
    for stem, plot in OF_ONE_RUN.items():
        plots |= {f"{stem}-{label}": partial(plot, results, label) for label in labels}
    return write_figures(plots, folder)


def write_figures(plots: Mapping[str, Drawing], folder: Path) -> list[Path]:
    """Write each figure as PNG and PDF with a caption file, plus a `figures.tex` that includes them all.

    Page-width figures go to `folder`, and column-width figures to its `column` subdirectory.
    """
    paths = []
    for subdir, width in WIDTHS.items():
        directory, environments = folder / subdir, []
        for name, plot in plots.items():
            figure = plot(width=width)
            if figure is None:
                continue
            lay_out(figure)
            paths += [*save(figure, directory, name), directory / f"{name}.txt"]
            write_whole(paths[-1], f"{figure.caption}\n")
            environments.append(_format_latex(name, figure.caption, "figure*" if width == PAGE else "figure"))
        if environments:
            paths.append(write_whole(directory / "figures.tex", "\n".join(environments)))
    return paths


def _format_latex(name: str, caption: str, kind: str) -> str:
    r"""Return a LaTeX figure environment. The image must be on the \graphicspath."""
    return (
        f"\\begin{{{kind}}}\n  \\centering\n  \\includegraphics{{{name}}}\n"
        f"  \\caption{{{in_latex(caption)}}}\n  \\label{{fig:{name}}}\n\\end{{{kind}}}\n"
    )
