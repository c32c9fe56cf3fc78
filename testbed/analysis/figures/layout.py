"""Final layout of a figure: names that would touch each other are thinned out or shortened, then nothing moves."""

from __future__ import annotations

from itertools import pairwise

from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.text import Text
from matplotlib.transforms import Bbox

from testbed.analysis.figures.fonts import make_legible
from testbed.analysis.figures.paper_layout import MORE, NAME, Sheet

GAP = 1.5
"""points of 1/72 inch between neighbouring texts."""
ELLIPSIS = "\N{HORIZONTAL ELLIPSIS}"


def lay_out(figure: Sheet) -> None:
    """Arrange a figure once for all files that it is written to."""
    make_legible(figure)  # first, as it changes the length of texts
    figure.draw_without_rendering()
    gap = GAP * figure.dpi / 72
    for axes in figure.axes:
        for axis in (axes.xaxis, axes.yaxis):
            _thin_out(axis, gap)
        _fit_heading(axes, gap)
    figure.draw_without_rendering()
    figure.set_layout_engine("none")


def _thin_out(axis: Axis, gap: float) -> None:
    """Keep every second, third, ... label of an axis, until none touches the next."""
    low, high = sorted(axis.get_view_interval())
    shown = [
        (place, label.get_text(), label.get_window_extent())
        for place, label in zip(axis.get_majorticklocs(), axis.get_majorticklabels(), strict=False)
        if low <= place <= high and label.get_visible() and label.get_text()
    ]
    step = 1
    while step < len(shown) and _touching([box for _, _, box in shown[::step]], gap):
        step += 1
    if step > 1:
        axis.set_ticks([place for place, _, _ in shown[::step]], [words for _, words, _ in shown[::step]])


def _touching(boxes: list[Bbox], gap: float) -> bool:
    padded = [Bbox.from_extents(box.x0, box.y0, box.x1 + gap, box.y1) for box in boxes]
    return any(one.overlaps(other) for one, other in pairwise(padded))


def _fit_heading(axes: Axes, gap: float) -> None:
    """Drop what stands on the right of a panel's name if it has no room, and shorten names longer than the panel."""
    texts = {text.get_gid(): text for text in axes.findobj(Text) if isinstance(text, Text) and text.get_text()}
    name, more = texts.get(NAME), texts.get(MORE)
    if name is None:
        return
    if more is not None and name.get_window_extent().x1 + gap > more.get_window_extent().x0:
        more.set_text("")
    whole = name.get_text()
    kept, end = len(whole), axes.get_window_extent().x1 + gap
    while kept > 3 and name.get_window_extent().x1 > end:
        kept -= 1
        name.set_text(whole[: kept - kept // 2] + ELLIPSIS + whole[len(whole) - kept // 2 :])
