"""Layout of figures for a quick look on a screen: a title and what was run above the panels, warnings below."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import SubFigure

from testbed.analysis.figures.fonts import legible
from testbed.analysis.figures.inline import InlineFigure
from testbed.analysis.figures.styles import ALARM, GREY, INK
from testbed.analysis.text.caption import subtitle, warnings
from testbed.record.results import Results

WIDTH = 7.0
"""inches."""
TITLE, SMALL = 10.5, 7.5
"""points."""
BOLD, PLAIN = 120, 138
"""average characters per inch, times their size in points."""


def titled_sheet(
    results: Results, title: str, height: float, notes: Sequence[str] = (), width: float = WIDTH, letters: float = 1.0
) -> SubFigure:
    """Return an area for panels, below a title, `notes` and what was run, and above warnings.

    The area is `height` inches high and lays out its panels without overlapping text. Its `figure` is the whole sheet.
    Its `letters` are so many times the usual size.
    """
    without_models = replace(results, metrics=results.metrics.iloc[:0])  # leaves out how replicas are evaluated
    large, small = letters * TITLE, letters * SMALL
    heading = _wrapped([title], width, BOLD / large)
    caption = _wrapped([*notes, *subtitle(without_models)], width, PLAIN / small)
    wrong = _wrapped(warnings(results), width, PLAIN / small)
    above = 0.14 + _inches(heading, large) + _inches(caption, small)
    below = 0.06 + _inches(wrong, small)
    figure = InlineFigure(figsize=(width, above + height + below), facecolor="white", layout="constrained")
    engine: Any = figure.get_layout_engine()
    engine.set(w_pad=0.08)
    FigureCanvasAgg(figure)
    parts: list[SubFigure] = list(figure.subfigures(3, 1, squeeze=False, height_ratios=[above, height, below]).flat)
    top, room, foot = parts
    place: dict[str, Any] = {"x": 0.1 / width, "linespacing": 1.3}
    line = 1 - 0.07 / above
    top.text(y=line, s="\n".join(heading), fontsize=large, fontweight="bold", color=INK, va="top", **place)
    line -= _inches(heading, large) / above
    top.text(y=line, s="\n".join(caption), fontsize=small, color=GREY, va="top", **place)
    foot.text(y=0.05 / below, s="\n".join(wrong), fontsize=small, color=ALARM, va="bottom", **place)
    return room


def _wrapped(lines: Sequence[str], width: float, per_inch: float) -> list[str]:
    return [legible(row) for line in lines for row in textwrap.wrap(line, int((width - 0.2) * per_inch))]


def _inches(lines: Sequence[str], size: float) -> float:
    return len(lines) * 1.5 * size / 72
