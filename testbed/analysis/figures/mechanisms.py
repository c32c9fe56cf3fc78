"""Figures that show how an algorithm gains time. Each is written if the experiment's runs contain its subject."""

from functools import partial
from pathlib import Path

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.figures.peer_selection import plot_slow_link
from testbed.analysis.figures.timeline import plot_overlap
from testbed.analysis.outputs import Outputs

MECHANISMS = {"overlap": plot_overlap, "slow_link": plot_slow_link}
"""The plot function of each file stem. It returns None if the figure does not apply."""


def save_mechanism_figures(comparison: Comparison, out_dir: Path, outputs: Outputs | None = None) -> list[Path]:
    """Write each figure that applies as PNG and PDF, unless `outputs` has it, and return their paths."""
    outputs = outputs or Outputs(out_dir)
    paths = []
    for stem in MECHANISMS:
        with comparison.guard.attempt(f"{stem}.png"):
            paths += outputs.write(stem, partial(_save_mechanism, comparison, out_dir, stem))
    return paths


def _save_mechanism(comparison: Comparison, out_dir: Path, stem: str) -> list[Path]:
    figure = MECHANISMS[stem](comparison)
    return [] if figure is None else save_figure(figure, out_dir, stem)
