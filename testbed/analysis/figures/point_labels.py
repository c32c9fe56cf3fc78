"""Placement of names beside points, avoiding overlaps where there is room."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import TypeAlias

import numpy as np
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.patheffects import AbstractPathEffect, withStroke
from matplotlib.transforms import Bbox
from numpy.typing import NDArray

from testbed.analysis.figures.fonts import legible
from testbed.analysis.figures.styles import GREY, INK

Points: TypeAlias = Mapping[str, tuple[float, float]]
Pixels: TypeAlias = NDArray[np.float64]

DIRECTIONS = [math.radians(degrees) for degrees in (0, 180, 90, 270, 45, 315, 135, 225)]
"""from a point to its name, in order of preference."""
DISTANCES = (9, 22, 38, 56)
"""points of 1/72 inch from the point to the name's nearest edge."""
DOT = 7
"""points of 1/72 inch that a dot keeps free around its middle."""


HALO: list[AbstractPathEffect] = [withStroke(linewidth=2.5, foreground="white")]
"""keeps letters readable on top of lines."""


def place_labels(axes: Axes, names: Mapping[str, str], points: Points, lines: Iterable[tuple[str, str]]) -> None:
    """Write each name beside its point, with a thin line to names that are further away.

    The most crowded points choose first, because they have the least choice. `lines` join points; names avoid them
    where possible.
    """
    figure = axes.figure.figure  # the outermost one
    assert isinstance(figure.canvas, FigureCanvasAgg)
    unit = figure.dpi / 72
    at = {site: axes.transData.transform(points[site]) for site in names}
    taken = [Bbox.from_bounds(x - DOT * unit, y - DOT * unit, 2 * DOT * unit, 2 * DOT * unit) for x, y in at.values()]
    frame = axes.get_window_extent()
    steps = np.linspace(0, 1, 60)[:, None]
    drawn = np.vstack([at[a] + steps * (at[b] - at[a]) for a, b in lines] or [np.empty((0, 2))])
    crowd = {site: sum(1 / (1 + np.hypot(*(at[site] - other))) for other in at.values()) for site in names}
    for site in sorted(names, key=lambda site: -crowd[site]):
        text = axes.annotate(
            legible(names[site]), points[site], (0, 0), textcoords="offset points",
            fontsize=8.5, color=INK, ha="center", va="center", linespacing=1.15, zorder=4, path_effects=HALO,
        )  # fmt: skip
        box = text.get_window_extent(figure.canvas.get_renderer())  # type: ignore[no-untyped-call]
        size = np.array([box.width, box.height])
        best = min(
            ((distance, angle) for distance in DISTANCES for angle in DIRECTIONS),
            key=lambda way: _cost(_box(at[site], size, way, unit), way, taken, drawn, frame),
        )
        chosen = _box(at[site], size, best, unit)
        taken.append(chosen)
        middle = np.array([chosen.x0 + chosen.x1, chosen.y0 + chosen.y1]) / 2
        text.set_position(tuple((middle - at[site]) / unit))
        if best[0] > DISTANCES[0]:
            nearest = np.clip(at[site], [chosen.x0, chosen.y0], [chosen.x1, chosen.y1])
            ends = axes.transData.inverted().transform([at[site], nearest])
            axes.plot(ends[:, 0], ends[:, 1], color=GREY, linewidth=0.6, zorder=2)


def _box(point: Pixels, size: Pixels, way: tuple[float, float], unit: float) -> Bbox:
    """Return the name's box in pixels at that distance and direction (`way`) from its point."""
    distance, angle = way
    towards = np.array([math.cos(angle), math.sin(angle)])
    low = point + distance * unit * towards + size / 2 * np.sign(np.round(towards, 6)) - size / 2
    return Bbox.from_bounds(low[0], low[1], size[0], size[1])


def _cost(box: Bbox, way: tuple[float, float], taken: list[Bbox], drawn: Pixels, frame: Bbox) -> float:
    """Cost of a box: pixels that overlap others or lie outside, lines crossed, and a little for distance and side."""
    covered = 0.0
    for other in taken:
        common = Bbox.intersection(box, other)
        covered += common.width * common.height if common is not None else 0.0
    inside = Bbox.intersection(box, frame)
    outside = box.width * box.height - (inside.width * inside.height if inside is not None else 0.0)
    crossed = np.all((drawn > (box.x0, box.y0)) & (drawn < (box.x1, box.y1)), axis=1).sum()
    return float(20 * (covered + outside) + 8 * min(crossed, 10) + 3 * way[0] + DIRECTIONS.index(way[1]))
