"""All figures for a paper, written as files, with their captions beside them."""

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

COMPARISONS = (
    time_to_target, epochs, over_time, speedups, over_rounds, energy_to_accuracy, breakdown, policy, local_steps,
    staleness,
)  # fmt: skip
"""Each takes the results and a `width`, and returns a `Sheet` or None."""
OF_ONE_RUN = (timeline, traffic, load_map)
"""drawn once per algorithm, from its first finished run."""
WIDTHS = {"": PAGE, "column": COLUMN}
"""Where figures for a whole page's width lie, and those for one of two columns."""

Drawing: TypeAlias = Callable[..., Sheet | None]
"""Draws a figure for a `width`."""


def draw_figures(results: Results, folder: Path) -> list[Path]:
    """Write every figure that the records allow; return the files."""
    labels = list(dict.fromkeys(results.done["algorithm"]))
    drawings: dict[str, Drawing] = {each.__name__: partial(each, results) for each in COMPARISONS}
    drawings |= {f"{each.__name__}-{label}": partial(each, results, label) for each in OF_ONE_RUN for label in labels}
    return write_figures(drawings, folder)


def write_figures(drawings: Mapping[str, Drawing], folder: Path) -> list[Path]:
    """Write each figure as PNG and PDF with its caption as text, and `figures.tex` with all of them for LaTeX.

    Those for a whole page's width lie in `folder`, those for a column in a folder inside.
    """
    paths = []
    for inside, width in WIDTHS.items():
        place, environments = folder / inside, []
        for name, draw in drawings.items():
            figure = draw(width=width)
            if figure is None:
                continue
            lay_out(figure)
            paths += [*save(figure, place, name), place / f"{name}.txt"]
            write_whole(paths[-1], f"{figure.caption}\n")
            environments.append(_environment(name, figure.caption, "figure*" if width == PAGE else "figure"))
        if environments:
            paths.append(write_whole(place / "figures.tex", "\n".join(environments)))
    return paths


def _environment(name: str, caption: str, kind: str) -> str:
    r"""Return a figure as LaTeX includes it; the file has to be found through \graphicspath."""
    return (
        f"\\begin{{{kind}}}\n  \\centering\n  \\includegraphics{{{name}}}\n"
        f"  \\caption{{{in_latex(caption)}}}\n  \\label{{fig:{name}}}\n\\end{{{kind}}}\n"
    )
