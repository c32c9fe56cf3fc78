"""Figures that show how an algorithm gains time. Each is written if the experiment's runs contain its subject."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from matplotlib.figure import Figure

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.figures.peer_selection import plot_slow_link
from testbed.analysis.figures.timeline import plot_overlap
from testbed.analysis.outputs import Outputs


@dataclass(frozen=True)
class Mechanism:
    """A figure's plot function, which returns None if it does not apply, and its text alternative."""

    plot: Callable[[Comparison], Figure | None]
    description: str


MECHANISMS = {
    "overlap": Mechanism(plot_overlap, "Timelines of workers that compute during transfers and of workers that wait"),
    "slow_link": Mechanism(plot_slow_link, "Probability of choosing a peer across a slow link, against time"),
}
"""The figures by file stem."""


def save_mechanism_figures(comparison: Comparison, out_dir: Path, outputs: Outputs | None = None) -> list[Path]:
    """Write each figure that applies as PNG and PDF, unless `outputs` has it, and return their paths."""
    outputs = outputs or Outputs(out_dir)
    paths = []
    for stem in MECHANISMS:
        with comparison.guard.attempt(f"{stem}.png"):
            paths += outputs.write(stem, partial(_save_mechanism, comparison, out_dir, stem))
    return paths


def _save_mechanism(comparison: Comparison, out_dir: Path, stem: str) -> list[Path]:
    figure = MECHANISMS[stem].plot(comparison)
    return [] if figure is None else save_figure(figure, out_dir, stem)
