"""Figures that show how an algorithm gains time. Each is written if the experiment's runs contain its subject."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from matplotlib.figure import Figure

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.figures.peer_selection import plot_slow_link
from testbed.analysis.figures.timeline import plot_overlap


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


def save_mechanism_figures(comparison: Comparison, out_dir: Path) -> list[Path]:
    """Write each figure that applies as PNG and PDF, and return their paths."""
    paths = []
    for stem, mechanism in MECHANISMS.items():
        with comparison.guard.attempt(f"{stem}.png"):
            if (figure := mechanism.plot(comparison)) is not None:
                paths += save_figure(figure, out_dir, stem)
    return paths
