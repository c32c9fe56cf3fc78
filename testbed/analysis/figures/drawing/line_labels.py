"""Placement of a label along a horizontal line, avoiding curves and markers."""

from collections.abc import Iterable
from itertools import product
from typing import Any

import numpy as np
import numpy.typing as npt
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.text import Annotation

type FloatArray = npt.NDArray[np.float64]
type Curve = tuple[FloatArray, FloatArray]
"""Step function, given as sorted x values and the y value of each step."""

X_OFFSET, OFFSET_ABOVE, OFFSET_BELOW = 4, 3, -10
"""Label offsets in points: from the ends of the line, and from the line to the text baseline."""
PADDING = 2
"""Minimum distance between the label and a curve in points."""
MARKER_RADIUS = 5
"""Marker radius in points."""
NUM_CANDIDATES = 24
"""Number of candidate positions between the ends of the line."""


def label_hline(
    axes: Axes, label: str, y: float, curves: Iterable[Curve], markers: Iterable[float], above: bool, **style: Any
) -> Annotation:
    """Label the horizontal line at `y` in the first free position. The axis limits must be final.

    Both ends are tried before the interior, and the left end is the fallback. `above` selects the preferred side, and
    `markers` holds the x values of markers on the line.
    """
    figure = axes.figure.figure  # root figure
    assert isinstance(figure.canvas, FigureCanvasAgg)
    scale, frame = figure.dpi / 72, axes.get_window_extent()
    sides = (OFFSET_ABOVE, OFFSET_BELOW) if above else (OFFSET_BELOW, OFFSET_ABOVE)
    text = axes.annotate(
        label, (0, y), (X_OFFSET, sides[0]), xycoords=axes.get_yaxis_transform(), textcoords="offset points", **style
    )
    box = text.get_window_extent(figure.canvas.get_renderer())  # type: ignore[no-untyped-call]
    slack = frame.width - box.width - 2 * X_OFFSET * scale
    paths = [axes.transData.transform(np.column_stack(curve)) for curve in curves]
    centres = [axes.transData.transform((marker, y))[0] for marker in markers]
    interior = np.linspace(0, 1, NUM_CANDIDATES + 2)[1:-1]
    candidates = [(0, sides[0]), *product((1, 0), sides), *((pos, side) for side in sides for pos in interior)]
    for pos, side in candidates:
        left, low = box.x0 + pos * slack, box.y0 + (side - sides[0]) * scale
        if any(left - MARKER_RADIUS * scale < x < left + box.width + MARKER_RADIUS * scale for x in centres):
            continue
        x_range = left - PADDING * scale, left + box.width + PADDING * scale
        y_range = low - PADDING * scale, low + box.height + PADDING * scale
        if not any(_intersects(path, x_range, *y_range) for path in paths):
            text.xy = (pos * slack / frame.width, y)
            text.set_position((X_OFFSET, side))
            break
    else:
        text.set_position((X_OFFSET, sides[0] + int(np.sign(sides[0])) * (MARKER_RADIUS - 1)))  # clear of the markers
    return text


def _intersects(curve: FloatArray, x_range: tuple[float, float], low: float, high: float) -> bool:
    """Return whether a curve intersects a box, in pixel coordinates."""
    first, end = np.searchsorted(curve[:, 0], x_range, "right")
    values = curve[max(first - 1, 0) : end, 1]
    values = values[np.isfinite(values)]
    return bool(len(values) and values.min() <= high and values.max() >= low)
