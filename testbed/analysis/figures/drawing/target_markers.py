"""The markers of learning curves. A filled marker is always at the target, with the value that the table gives."""

import math
from collections.abc import Mapping, Sequence
from typing import Any

from matplotlib.axes import Axes
from matplotlib.markers import MarkerStyle

from testbed.analysis.comparison import Curve
from testbed.analysis.figures.drawing.styles import Style
from testbed.analysis.measures.summary import Summary

MARKER_SIZE = 6.0
"""Size in points, in publication figures."""


def mark_crossings(
    axes: Axes, curves: Sequence[Curve], styles: Mapping[str, Style], target: float, unit: float = 1.0,
    size: float = MARKER_SIZE,
) -> list[float]:  # fmt: skip
    """Draw each algorithm's marker on the target line, and return the positions. The axis limits must be final."""
    left, right = axes.get_xlim()
    positions = []
    for curve in sorted(curves, key=lambda curve: curve.crossing, reverse=True):  # the best is on top
        position = curve.crossing / unit
        if left <= position <= right:
            style = styles[curve.label]
            marker: dict[str, Any] = {"marker": style.marker, "color": style.colour, "ms": size, "mec": "white"}
            marker["mew"] = 0.9
            if not MarkerStyle(style.marker).is_filled():  # a white edge would hide it
                marker |= {"mec": style.colour, "mew": 2.0}
            axes.plot(position, target, zorder=5.5, clip_on=False, **marker)
            positions.append(position)
    return positions


def mark_outcomes(
    axes: Axes, curves: Sequence[Curve], styles: Mapping[str, Style], summary: Summary, unit: float = 1.0
) -> None:
    """Mark the crossings, and end the other ranked curves with a hollow marker that identifies them in greyscale."""
    mark_crossings(axes, curves, styles, summary.target, unit)
    low, high = axes.get_ylim()
    missed = _list_missed(summary)
    for curve in curves:
        if curve.label in missed and low <= curve.median[-1] <= high:
            marker = get_outcome_style(curve.label, styles[curve.label], summary)
            axes.plot(curve.x[-1] / unit, curve.median[-1], zorder=3, clip_on=False, **marker)


def get_outcome_style(label: str, style: Style, summary: Summary) -> dict[str, Any]:
    """Return `style.line` with a hollow marker if the algorithm misses the target, and none if it is not ranked."""
    line = {**style.line, "markersize": 4.0}
    if label in _list_missed(summary):
        line["markerfacecolor"] = "white"
    elif not summary.has_target or all(row.algorithm != label for row in (*summary.ranked, *summary.winning_rows)):
        line["marker"] = ""
    return line


def describe_curves(summary: Summary) -> list[str]:
    """Return the clauses of a caption that explain the lines and the markers."""
    clauses = []
    place = "where the target is reached"
    if summary.sustain > 1:
        place += f" and held for {summary.sustain} evaluations"
    if any(row.num_seeds > 1 for row in summary.algorithms):
        clauses.append("lines show the median over seeds and bands the range, with finished runs at their last score")
    if not summary.has_target:
        return [*clauses, "hollow markers end the curves"]
    if summary.leaders or summary.winning_control:
        clauses.append(f"filled markers show {place}")
    if _list_missed(summary):
        clauses.append("hollow markers end the curves that miss the target")
    return clauses


def _list_missed(summary: Summary) -> list[str]:
    return [row.algorithm for row in summary.ranked if math.isinf(row.time.value)]
