"""Greedy placement of point labels with overlap avoidance."""

import math
from collections.abc import Iterable, Mapping
from itertools import product

import numpy as np
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.patheffects import AbstractPathEffect, withStroke
from matplotlib.transforms import Bbox
from numpy.typing import NDArray

from testbed.analysis.figures.drawing.fonts import sanitise_text
from testbed.analysis.figures.drawing.styles import BLACK, GREY

type Points = Mapping[str, tuple[float, float]]
type Pixels = NDArray[np.float64]

DIRECTIONS = [math.radians(degrees) for degrees in (0, 180, 90, 270, 45, 315, 135, 225)]
"""Candidate directions from a point to its label, in order of preference."""
DISTANCES = (9, 22, 38, 56)
"""Candidate distances to the nearest edge of the label, in typographic points."""
MARKER_RADIUS = 7
"""Radius kept clear around each marker, in typographic points."""


HALO: list[AbstractPathEffect] = [withStroke(linewidth=2.5, foreground="white")]
"""White outline that keeps text readable on top of lines."""


def place_labels(
    axes: Axes, names: Mapping[str, str], points: Points, lines: Iterable[tuple[str, str] | Pixels]
) -> None:
    """Label each point, adding a leader line to distant labels.

    Points in dense regions are labelled first because they have the fewest options. Labels avoid the `lines` where
    possible, each of which is a pair of names or a path in data coordinates.
    """
    figure = axes.figure.figure  # root figure
    assert isinstance(figure.canvas, FigureCanvasAgg)
    scale = figure.dpi / 72
    pixels = {site: axes.transData.transform(points[site]) for site in names}
    radius = MARKER_RADIUS * scale
    boxes = [Bbox.from_bounds(x - radius, y - radius, 2 * radius, 2 * radius) for x, y in pixels.values()]
    boxes += [text.get_window_extent() for text in axes.texts]
    frame = axes.get_window_extent()
    steps = np.linspace(0, 1, 60)
    paths = [[points[end] for end in line] if isinstance(line, tuple) else line for line in lines]
    dense = [
        path[:-1] + step * np.diff(path, axis=0) for path in map(np.array, paths) for step in steps[:: len(path) - 1]
    ]
    samples = axes.transData.transform(np.vstack(dense or [np.empty((0, 2))]))
    density = {site: sum(1 / (1 + np.hypot(*(pixels[site] - other))) for other in pixels.values()) for site in names}
    for site in sorted(names, key=lambda site: -density[site]):
        text = axes.annotate(
            sanitise_text(names[site]), points[site], (0, 0), textcoords="offset points",
            fontsize=8.5, color=BLACK, ha="center", va="center", linespacing=1.15, zorder=4, path_effects=HALO,
        )  # fmt: skip
        box = text.get_window_extent(figure.canvas.get_renderer())  # type: ignore[no-untyped-call]
        size = np.array([box.width, box.height])
        options = {offset: _get_bbox(pixels[site], size, offset, scale) for offset in product(DISTANCES, DIRECTIONS)}
        best = min(options, key=lambda offset: _compute_cost(options[offset], offset, boxes, samples, frame))
        bbox = options[best]
        boxes.append(bbox)
        centre = np.array([bbox.x0 + bbox.x1, bbox.y0 + bbox.y1]) / 2
        text.set_position(tuple((centre - pixels[site]) / scale))
        if best[0] > DISTANCES[0]:
            nearest = np.clip(pixels[site], [bbox.x0, bbox.y0], [bbox.x1, bbox.y1])
            ends = axes.transData.inverted().transform([pixels[site], nearest])
            axes.plot(ends[:, 0], ends[:, 1], color=GREY, linewidth=0.6, zorder=2)


def _get_bbox(point: Pixels, size: Pixels, offset: tuple[float, float], scale: float) -> Bbox:
    """Return a label's bounding box in pixels for an `offset` of (distance, angle) from its point."""
    distance, angle = offset
    direction = np.array([math.cos(angle), math.sin(angle)])
    low = point + distance * scale * direction + size / 2 * np.sign(np.round(direction, 6)) - size / 2
    return Bbox.from_bounds(low[0], low[1], size[0], size[1])


def _compute_cost(box: Bbox, offset: tuple[float, float], boxes: list[Bbox], samples: Pixels, frame: Bbox) -> float:
    """Score a placement by overlap, overflow and line crossings, with small penalties for distance and direction."""
    covered = 0.0
    for other in boxes:
        overlap = Bbox.intersection(box, other)
        covered += overlap.width * overlap.height if overlap is not None else 0.0
    inside = Bbox.intersection(box, frame)
    outside = box.width * box.height - (inside.width * inside.height if inside is not None else 0.0)
    crossed = np.all((samples > (box.x0, box.y0)) & (samples < (box.x1, box.y1)), axis=1).sum()
    return float(20 * (covered + outside) + 8 * min(crossed, 10) + 3 * offset[0] + DIRECTIONS.index(offset[1]))
