"""Final layout pass, which thins overlapping tick labels, shortens titles and freezes the layout."""

from itertools import pairwise

import matplotlib
from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.figure import Figure
from matplotlib.text import Text
from matplotlib.transforms import Bbox

from testbed.analysis.figures.drawing.fonts import sanitise_figure
from testbed.analysis.figures.drawing.paper_layout import NOTE_GID, OPTIONAL_GID, TITLE_GID, PaperFigure

GAP = 1.5
"""Minimum distance between adjacent labels in points."""
ELLIPSIS = "\N{HORIZONTAL ELLIPSIS}"


def finalise_layout(figure: PaperFigure) -> None:
    """Compute a figure's layout once, so that it is identical in all output formats."""
    sanitise_figure(figure)  # must come first because it changes text widths
    _apply_layout(figure)
    gap = GAP * figure.dpi / 72
    thinned = []
    for axes in figure.axes:
        thinned += [_thin_ticks(axis, gap) for axis in (axes.xaxis, axes.yaxis) if axes.axison]
    if any(thinned):
        _apply_layout(figure)
    for axes in figure.axes:
        _fit_title(axes, gap)
        _remove_collisions(axes, gap)
    _remove_engine(figure)


def freeze_layout(figure: Figure) -> None:
    """Lay a figure out for the last time."""
    _apply_layout(figure)
    _remove_engine(figure)


def _apply_layout(figure: Figure) -> None:
    """Position the panels without drawing them."""
    if engine := figure.get_layout_engine():
        engine.execute(figure)
        for axes in figure.axes:
            axes.apply_aspect()


def _remove_engine(figure: Figure) -> None:
    """Remove the layout engine. With any engine, even "none", `savefig` draws a figure twice."""
    with matplotlib.rc_context({"figure.autolayout": False, "figure.constrained_layout.use": False}):
        figure.set_layout_engine(None)


def _thin_ticks(axis: Axis, gap: float) -> bool:
    """Keep every n-th tick label, for the smallest n that avoids overlaps. Return whether any was removed."""
    low, high = sorted(axis.get_view_interval())
    ticks = [
        (position, label.get_text(), label.get_window_extent())
        for position, label in zip(axis.get_majorticklocs(), axis.get_majorticklabels(), strict=False)
        if low <= position <= high and label.get_visible() and label.get_text()
    ]
    step = 1
    while step < len(ticks) and _has_overlap([box for _, _, box in ticks[::step]], gap):
        step += 1
    if step > 1:
        axis.set_ticks([position for position, _, _ in ticks[::step]], [text for _, text, _ in ticks[::step]])
    return step > 1


def _has_overlap(boxes: list[Bbox], gap: float) -> bool:
    padded = [Bbox.from_extents(box.x0, box.y0, box.x1 + gap, box.y1) for box in boxes]
    return any(box.overlaps(next_box) for box, next_box in pairwise(padded))


def _fit_title(axes: Axes, gap: float) -> None:
    """Remove a panel's note if it overlaps the title, and elide a title that is wider than the panel."""
    texts = {text.get_gid(): text for text in axes.get_children() if isinstance(text, Text) and text.get_text()}
    title, note = texts.get(TITLE_GID), texts.get(NOTE_GID)
    if title is None:
        return
    if note is not None and title.get_window_extent().x1 + gap > note.get_window_extent().x0:
        note.set_text("")
    original = title.get_text()
    length, end = len(original), axes.get_window_extent().x1 + gap
    while length > 3 and title.get_window_extent().x1 > end:
        length -= 1
        title.set_text(original[: length - length // 2] + ELLIPSIS + original[len(original) - length // 2 :])


def _remove_collisions(axes: Axes, gap: float) -> None:
    """Remove each optional label that touches a required label or an earlier optional one."""
    optional = [text for text in axes.texts if text.get_gid() == OPTIONAL_GID]
    if not optional:
        return
    boxes = [text.get_window_extent() for text in axes.texts if text not in optional]
    for text in optional:
        box = text.get_window_extent()
        if any(_has_overlap([box, other], gap) for other in boxes):
            text.remove()
        else:
            boxes.append(box)
