"""Colours, dashes and marks of lines, the same for an algorithm in every figure, and the look of axes."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from matplotlib.axes import Axes

COLOURS = ("#0072B2", "#D55E00", "#009E73", "#CC79A7", "#E69F00", "#56B4E9", "#000000")
"""Okabe and Ito's palette, distinct for every kind of colour vision; without its yellow, which is too pale for a
line on white."""
DASHES = ("-", "--", "-.", ":")
"""distinguish lines once the colours are used up."""
INK, GREY, ALARM = "#222222", "#666666", "#B22222"
CONTROL_GREY = "#8C8C8C"
LOG_FROM = 8.0
"""Ratio between the largest and the smallest value from which an axis is logarithmic."""
MARKERS = "os^DvPX<>*p"
"""tell lines apart in greyscale."""


@dataclass(frozen=True)
class Style:
    """How one algorithm is drawn, in every panel."""

    colour: str
    dash: str
    marker: str
    place: int
    """among all algorithms, by name."""

    @property
    def line(self) -> dict[str, Any]:
        """A line with marks, as `Axes.plot` takes it."""
        look = {"color": self.colour, "linestyle": self.dash, "marker": self.marker}
        return {**look, "linewidth": 1.1, "markersize": 3.5}


def styles_of(labels: list[str], controls: Collection[str] = ()) -> dict[str, Style]:
    """Return a style per label, which depends neither on the ranking nor on the order in a file.

    `controls` are grey and do not affect the styles of the others.
    """
    styles = {
        label: Style(
            COLOURS[place % len(COLOURS)], DASHES[place // len(COLOURS) % len(DASHES)],
            MARKERS[place % len(MARKERS)], place,
        )
        for place, label in enumerate(sorted(set(labels) - set(controls)))
    }  # fmt: skip
    for index, label in enumerate(sorted(controls)):
        styles[label] = Style(CONTROL_GREY, DASHES[index % len(DASHES)], "x", len(styles))
    return {label: styles[label] for label in labels}


def plain(axes: Axes) -> None:
    """Style axes without a box: two grey lines with small tick labels, and the grid behind the data."""
    axes.set_axisbelow(True)
    for side in ("top", "right"):
        axes.spines[side].set_visible(False)
    for side in ("left", "bottom"):
        axes.spines[side].set_color(GREY)
    axes.tick_params(colors=GREY, labelsize=8.5, labelcolor=INK)
