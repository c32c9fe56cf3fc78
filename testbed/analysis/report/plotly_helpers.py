"""Plotly helpers for the report: styles, escaping, downsampling and serialisation.

The `legendgroup` of a trace is its algorithm label, which the shared legend uses to toggle it.
"""

import html
import json
import math
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt
import plotly.graph_objects as go

from testbed.analysis.figures.drawing.styles import DASHES, assign_styles
from testbed.record.results import Results

FloatArray = npt.NDArray[np.float64]

DASH_NAMES = dict(zip(DASHES, ("solid", "dash", "dashdot", "dot"), strict=True))
"""Plotly dash name for each Matplotlib line style."""
MAX_POINTS = 400
"""Maximum number of points per curve."""
MAX_ROWS = 40
"""Maximum number of heatmap rows before their labels overlap."""


@dataclass(frozen=True)
class Chart:
    """A chart with its title and note."""

    name: str
    """ID of the HTML element."""
    title: str
    figure: go.Figure
    note: str = ""
    """Caption shown below the title."""
    wide: bool = True
    """Whether the chart spans the full page width."""

    @property
    def height(self) -> int:
        """Height in pixels."""
        return int(self.figure.layout.height)


def get_line_styles(results: Results) -> dict[str, tuple[str, str]]:
    """Return the colour and dash style of each algorithm, matching the Matplotlib figures."""
    styles = assign_styles(results.algorithms, results.controls, references=results.references)
    return {label: (style.colour, DASH_NAMES[style.dash]) for label, style in styles.items()}


def escape(text: str) -> str:
    """Escape user-supplied text, since Plotly interprets a subset of HTML."""
    return html.escape(text, quote=False)


def downsample(points: FloatArray, max_points: int = MAX_POINTS) -> FloatArray:
    """Select at most `max_points` evenly spaced points, including the first and last."""
    if len(points) <= max_points:
        return points
    selected: FloatArray = points[np.linspace(0, len(points) - 1, max_points).round().astype(int)]
    return selected


def choose_log_ticks(low: float, high: float) -> list[float]:
    """Return a few round values between two positive limits, for a logarithmic axis."""
    steps = (1,) if high > 300 * low else (1, 2, 5) if high > 8 * low else (1, 1.5, 2, 3, 4, 5, 7)
    powers = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
    return [value for power in powers for step in steps if low <= (value := float(f"{step}e{power}")) <= high]


def build_log_axis(title: str, low: float, high: float) -> dict[str, Any]:
    """Return a logarithmic axis whose ticks are written in full."""
    ticks, limits = choose_log_ticks(low, high), [math.log10(low), math.log10(high)]
    labels = [f"{tick:,.10g}" for tick in ticks]
    return {"title": {"text": title}, "type": "log", "range": limits, "tickvals": ticks, "ticktext": labels}


def build_figure(traces: list[Any], height: int, **layout: Any) -> go.Figure:
    """Create a figure without a legend. Text and grid colours are set by page.js."""
    base = {
        "template": "none", "height": height, "showlegend": False, "dragmode": "zoom",
        "margin": {"l": 48, "r": 12, "t": 12, "b": 44}, "hoverlabel": {"namelength": -1},
    }  # fmt: skip
    return go.Figure(traces, {**base, **layout})


def serialise_figures(figures: dict[str, go.Figure]) -> str:
    """Serialise figures as JSON that is safe inside a script element."""
    data = {name: json.loads(figure.to_json()) for name, figure in figures.items()}
    text = json.dumps(data, separators=(",", ":"))
    return text.replace("&", "\\u0026").replace("<", "\\u003c").replace(">", "\\u003e")
