"""Words along a horizontal line, such as the target, where they cover neither curves nor marks."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product
from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.text import Annotation

Numbers: TypeAlias = npt.NDArray[np.float64]
Curve: TypeAlias = tuple[Numbers, Numbers]
"""A step function: the places where it changes, in their order, and its value from each of them on."""

SIDE, ABOVE, BELOW = 4, 3, -10
"""Points of 1/72 inch: from the ends of the line to the words, and from the line up to their baseline."""
CLEAR = 2
"""points that the words keep from curves."""
MARK = 5
"""points from the middle of a mark on the line to its edge."""
BETWEEN = 24
"""places that are tried between both ends."""


def write_along(
    axes: Axes, words: str, height: float, curves: Iterable[Curve], marks: Iterable[float], above: bool, **style: Any
) -> Annotation:
    """Write at the first free place: at the left end, at the right one, on the other side of the line, in between.

    `above` is the preferred side. `marks` are places on the line. If no place is free, the words stand at the left end.
    The limits of the axes have to be final.
    """
    figure = axes.figure.figure  # the outermost one
    assert isinstance(figure.canvas, FigureCanvasAgg)
    unit, frame = figure.dpi / 72, axes.get_window_extent()
    sides = (ABOVE, BELOW) if above else (BELOW, ABOVE)
    text = axes.annotate(
        words, (0, height), (SIDE, sides[0]), xycoords=axes.get_yaxis_transform(), textcoords="offset points", **style
    )
    box = text.get_window_extent(figure.canvas.get_renderer())  # type: ignore[no-untyped-call]
    room = frame.width - box.width - 2 * SIDE * unit
    drawn = [axes.transData.transform(np.column_stack(curve)) for curve in curves]
    middles = [axes.transData.transform((mark, height))[0] for mark in marks]
    between = np.linspace(0, 1, BETWEEN + 2)[1:-1]
    for share, side in [
        (0, sides[0]),
        *product((1, 0), sides),
        *((share, side) for side in sides for share in between),
    ]:
        left, low = box.x0 + share * room, box.y0 + (side - sides[0]) * unit
        if any(left - MARK * unit < middle < left + box.width + MARK * unit for middle in middles):
            continue
        across = left - CLEAR * unit, left + box.width + CLEAR * unit
        if not any(_meets(one, across, low - CLEAR * unit, low + box.height + CLEAR * unit) for one in drawn):
            text.xy = (share * room / frame.width, height)
            text.set_position((SIDE, side))
            break
    return text


def _meets(curve: Numbers, across: tuple[float, float], low: float, high: float) -> bool:
    """Whether a curve, in pixels, passes through a box."""
    first, end = np.searchsorted(curve[:, 0], across, "right")
    values = curve[max(first - 1, 0) : end, 1]
    values = values[np.isfinite(values)]
    return bool(len(values)) and values.min() <= high and values.max() >= low
