"""Colours, line styles and markers, consistent for each algorithm across figures."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from matplotlib.axes import Axes

from testbed.analysis.algorithm_names import get_display_names
from testbed.record.results import Results

COLOURS = ("#0072B2", "#D55E00", "#009E73", "#CC79A7", "#E69F00", "#56B4E9", "#000000")
"""Okabe-Ito colour-blind-safe palette, without yellow, which is too pale for lines on white."""
DASHES = ("-", "--", "-.", ":")
"""Line styles, cycled when the colours are exhausted."""
BLACK, GREY, RED = "#222222", "#666666", "#B22222"
CONTROL_GREY = "#8C8C8C"
LOG_SCALE_RATIO = 8.0
"""Ratio of the largest to the smallest value above which an axis is logarithmic."""
MARKERS = "os^DvPX<>*p"
"""Markers that distinguish lines in greyscale."""


@dataclass(frozen=True)
class Style:
    """Plot style of an algorithm."""

    colour: str
    dash: str
    marker: str
    index: int
    """Position of the algorithm when sorted by label."""
    name: str = ""
    """Display name for legends, ticks and titles."""

    @property
    def line(self) -> dict[str, Any]:
        """Keyword arguments for `Axes.plot`."""
        kwargs = {"color": self.colour, "linestyle": self.dash, "marker": self.marker}
        return {**kwargs, "linewidth": 1.1, "markersize": 3.5}


def assign_styles(labels: list[str], controls: Collection[str] = (), names: Mapping[str, str] = {}) -> dict[str, Style]:
    """Assign a style to each label, independently of the order of `labels`.

    `controls` are grey and do not affect the other styles. `names` maps labels to display names.
    """
    styles = {}
    for index, label in enumerate(sorted(set(labels) - set(controls))):
        colour, dash = COLOURS[index % len(COLOURS)], DASHES[index // len(COLOURS) % len(DASHES)]
        styles[label] = Style(colour, dash, MARKERS[index % len(MARKERS)], index, names.get(label, label))
    for index, label in enumerate(sorted(controls)):
        styles[label] = Style(CONTROL_GREY, DASHES[index % len(DASHES)], "x", len(styles), names.get(label, label))
    return {label: styles[label] for label in labels}


def get_styles(results: Results) -> dict[str, Style]:
    """Return the style of each algorithm in `results`, keyed by label."""
    return assign_styles(results.algorithms, results.controls, get_display_names(results))


def style_axes(axes: Axes) -> None:
    """Apply the common axes style: grey left and bottom spines, small tick labels and the grid behind the data."""
    axes.set_axisbelow(True)
    axes.spines[["top", "right"]].set_visible(False)
    axes.spines[["left", "bottom"]].set_color(GREY)
    axes.tick_params(colors=GREY, labelsize=8.5, labelcolor=BLACK)
