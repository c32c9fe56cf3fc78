"""Common layout of figures for papers: no title, as the caption is text beside the figure, and no text below 7 points.

Figures are as wide as a page's text or as one of its two columns, and are included at that size.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeAlias

import numpy as np
from matplotlib import colormaps
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.cm import ScalarMappable
from matplotlib.colorbar import Colorbar
from matplotlib.colors import Colormap, LinearSegmentedColormap, Normalize
from matplotlib.figure import Figure, SubFigure
from matplotlib.patches import Patch
from matplotlib.ticker import Formatter

from testbed.analysis.figures.inline import InlineFigure
from testbed.analysis.figures.styles import GREY, INK, plain
from testbed.analysis.measures.phases import PHASES
from testbed.analysis.text.caption import paper_caption
from testbed.record.results import Results

PAGE, COLUMN = 7.0, 3.3
"""inches."""
LABEL, SMALL = 8, 7
"""points."""
LETTER = 0.6
"""mean width of a character, as a share of the font size."""
NAME, MORE = "name", "more"
"""mark both parts of a panel's heading."""
Room: TypeAlias = Figure | SubFigure
"""What holds panels."""
PHASE_COLOURS = dict(zip(PHASES, ("#004488", "#DDAA33", "#E3E3E3"), strict=True))
"""Blue and yellow of Paul Tol's high-contrast scheme, distinct in greyscale too; waiting is pale."""

PALE_TO_DARK: Colormap = LinearSegmentedColormap.from_list("amounts", colormaps["Blues"](np.linspace(0.07, 1, 256)))
"""colour map for amounts, in the same order for every kind of colour vision and in greyscale. White means none."""


class Sheet(InlineFigure):
    """A figure whose caption is text beside it."""

    caption: str = ""


def sheet(results: Results, finding: str, height: float, width: float = PAGE, notes: Sequence[str] = ()) -> Sheet:
    """Return a figure of that size in inches, which lays out its panels without overlapping text.

    Its caption is the `finding`, the `notes`, what was run, and warnings.
    """
    figure = Sheet(figsize=(width, height), facecolor="white", layout="constrained")
    FigureCanvasAgg(figure)
    engine: Any = figure.get_layout_engine()
    engine.set(w_pad=0.04, h_pad=0.04)
    figure.caption = paper_caption(results, finding, notes)
    return figure


def panels(room: Room, count: int, columns: int, **shared: Any) -> list[Axes]:
    """`count` axes in rows, with tick labels only on the left and at the bottom; `shared` as in `Figure.subplots`."""
    columns = min(count, columns)
    rows = -(-count // columns)
    created: list[Axes] = list(room.subplots(rows, columns, squeeze=False, **shared).flat)
    for place, axes in enumerate(created):
        if place >= count:
            axes.remove()
            continue
        plain(axes)
        axes.tick_params(labelsize=SMALL, labelleft=place % columns == 0, labelbottom=place + columns >= count)
    return created[:count]


def heading(axes: Axes, name: str, colour: str = INK, more: str = "", of: str = GREY) -> None:
    """Write a panel's name, and on its right `more` in smaller type, in the colour `of` what it describes."""
    axes.set_title(name, loc="left", fontsize=LABEL, color=colour, pad=4, gid=NAME)
    if more:
        axes.set_title(more, loc="right", fontsize=SMALL, color=of, pad=4, gid=MORE)


def short_names(nodes: Sequence[str]) -> list[str]:
    """Return names without hosts where one says enough: "monitor@w1" is the monitor, if there is only one."""
    roles = [node.partition("@")[0] for node in nodes]
    return [role if roles.count(role) == 1 else node for role, node in zip(roles, nodes, strict=True)]


def phase_legend(room: Room, *more: Any) -> None:
    """Add a legend for the colours of phases, above all panels."""
    legend(room, [*(Patch(color=colour, label=phase) for phase, colour in PHASE_COLOURS.items()), *more])


def legend(room: Room, marks: Sequence[Any]) -> None:
    """Add a legend above all panels, in as few rows as the width allows; a sheet grows by all rows but the first."""
    longest = max(len(str(mark.get_label())) for mark in marks)
    columns = int(72 * room.figure.get_figwidth() // (SMALL * (LETTER * longest + 3.6)))
    rows = -(-len(marks) // max(1, columns))
    if isinstance(room, Sheet):
        room.set_figheight(room.get_figheight() + (rows - 1) * 1.5 * SMALL / 72)
    room.legend(
        handles=marks, loc="outside upper center", ncols=-(-len(marks) // rows), frameon=False, fontsize=SMALL,
        handlelength=2, handletextpad=0.5, columnspacing=1, labelspacing=0.3, borderpad=0,
    )  # fmt: skip


def colour_bar(room: Room, beside: Sequence[Axes], scale: Normalize, numbers: Formatter) -> Colorbar:
    """Add a colour bar for `PALE_TO_DARK` on the right of these panels."""
    shades = ScalarMappable(scale, PALE_TO_DARK)
    bar = room.colorbar(shades, ax=list(beside), fraction=0.03, pad=0.02, format=numbers)
    bar.outline.set_visible(False)
    bar.ax.tick_params(labelsize=SMALL, colors=GREY, labelcolor=INK)
    return bar
