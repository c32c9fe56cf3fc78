"""Common parts of the page's charts: colours, escaping, thinning, and serialisation.

A trace's `legendgroup` is its algorithm; the page's own legend switches all traces of an algorithm at once.
"""

from __future__ import annotations

import html
import json
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt
import plotly.graph_objects as go

from testbed.analysis.figures.styles import DASHES, styles_of
from testbed.record.results import Results

Numbers = npt.NDArray[np.float64]

LINES = dict(zip(DASHES, ("solid", "dash", "dashdot", "dot"), strict=True))
"""Plotly's names for the dashes of the matplotlib figures."""
MOST_POINTS = 400
"""of a curve; a screen cannot show more."""
MOST_ROWS = 40
"""of a map; more names would hide each other."""


@dataclass(frozen=True)
class Chart:
    """A chart with its title and note."""

    name: str
    """id of its element in the page."""
    title: str
    figure: go.Figure
    note: str = ""
    """how to read it."""
    wide: bool = True
    """whether it takes the full width of the page, rather than sharing a row."""

    @property
    def height(self) -> int:
        """Pixels."""
        return int(self.figure.layout.height)


def colours(results: Results) -> dict[str, tuple[str, str]]:
    """Return colour and dash of every algorithm, the same as in the figures."""
    return {
        label: (style.colour, LINES[style.dash])
        for label, style in styles_of(results.algorithms, results.controls).items()
    }


def escaped(text: str) -> str:
    """Escape a name from a file, as Plotly interprets some HTML in texts."""
    return html.escape(text, quote=False)


def thinned(points: Numbers, most: int = MOST_POINTS) -> Numbers:
    """Return at most `most` of the points, including the first and the last."""
    if len(points) <= most:
        return points
    kept: Numbers = points[np.linspace(0, len(points) - 1, most).round().astype(int)]
    return kept


def chart(traces: list[Any], height: int, **layout: Any) -> go.Figure:
    """Return a figure without a legend. The page's script sets the colours of text and lines."""
    base = {
        "template": "none", "height": height, "showlegend": False, "dragmode": "zoom",
        "margin": {"l": 48, "r": 12, "t": 12, "b": 44}, "hoverlabel": {"namelength": -1},
    }  # fmt: skip
    return go.Figure(traces, {**base, **layout})


def figures_json(figures: dict[str, go.Figure]) -> str:
    """Serialise figures as JSON that is safe inside a script element."""
    plain = {name: json.loads(figure.to_json()) for name, figure in figures.items()}
    text = json.dumps(plain, separators=(",", ":"))
    return text.replace("&", "\\u0026").replace("<", "\\u003c").replace(">", "\\u003e")
