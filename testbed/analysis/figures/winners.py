"""Figure of a sweep with many algorithms: a map of who is first where, and by how much."""

from __future__ import annotations

import math
from collections.abc import Mapping
from textwrap import fill
from typing import Any

from matplotlib.axes import Axes
from matplotlib.patches import Rectangle

from testbed.analysis.figures.paper_layout import LABEL, LETTER, PALE_TO_DARK, SMALL, Room
from testbed.analysis.figures.styles import GREY, INK
from testbed.analysis.measures.summary import Summary
from testbed.analysis.measures.sweep import Swept, leaders
from testbed.analysis.text.leaders import first_in_words, lead_in_words

ROW = 0.42
"""inches."""
NAME = 3.5
"""characters of a row's name for each inch of the figure; the rest goes on further lines."""
LEAD = SMALL - 0.5
"""points."""
BOLD = 0.75
"""mean width of a bold letter, in units of its size."""
FULL = 4.0
"""times ahead of the next algorithm that have the darkest shade."""


def height(swept: Swept) -> float:
    """Return the height of the map in inches."""
    return 0.5 + ROW * len(_rows_and_columns(swept)[0])


def winners(room: Room, swept: Swept) -> None:
    """Draw a cell for each combination; the surer and the larger the lead, the darker."""
    rows, columns = _rows_and_columns(swept)
    inches = room.figure.get_figwidth()
    names = [fill(row, int(NAME * inches), break_long_words=False) for row in rows]
    longest = max(len(line) for name in names for line in name.splitlines())
    width = (72 * inches - LETTER * LABEL * (longest + 2)) / len(columns)
    axes: Axes = room.subplots()
    axes.set_xlim(0, len(columns))
    axes.set_ylim(len(rows), 0)
    for values, summary in swept.parts:
        row, column = _place(swept, values)
        _cell(axes, columns.index(column), rows.index(row), summary, width)
    heads = [fill(column, max(1, int(width / (LETTER * LABEL))), break_long_words=False) for column in columns]
    axes.set_xticks([number + 0.5 for number in range(len(columns))], heads, fontsize=LABEL, color=INK)
    axes.set_yticks([number + 0.5 for number in range(len(rows))], names, fontsize=LABEL, color=INK)
    axes.xaxis.tick_top()
    axes.xaxis.set_label_position("top")
    down, across = _axes(swept)
    axes.set_xlabel(across, fontsize=LABEL, color=GREY)
    axes.set_ylabel(", ".join(down), fontsize=LABEL, color=GREY)
    axes.tick_params(length=0)
    for spine in axes.spines.values():
        spine.set_visible(False)


def _cell(axes: Axes, x: int, y: int, summary: Summary, width: float) -> None:
    """Draw a cell that is so many points wide."""
    ahead, first = leaders(summary), first_in_words(summary)
    shade = 0.0
    if len(ahead) == 1:
        behind = min((one.time.middle for one in summary.ranked[1:]), default=math.inf)
        shade = min(math.log(max(behind / max(ahead[0].time.middle, 1e-9), 1.0)) / math.log(FULL), 1.0)
    colour = PALE_TO_DARK(0.1 + 0.35 * shade) if len(ahead) == 1 else "white"
    axes.add_patch(Rectangle((x + 0.02, y + 0.05), 0.96, 0.9, facecolor=colour, edgecolor=GREY, linewidth=0.5))
    middle: dict[str, Any] = {"ha": "center", "va": "center"}
    size = min(LABEL, width / (BOLD * len(first)))
    axes.text(x + 0.5, y + 0.34, first, fontsize=size, fontweight="bold", color=INK, **middle)
    lead = lead_in_words(summary, width / (LETTER * LEAD))
    axes.text(x + 0.5, y + 0.7, lead, fontsize=LEAD, color=INK, **middle)


def _rows_and_columns(swept: Swept) -> tuple[list[str], list[str]]:
    """Return the names of rows and columns."""
    places = [_place(swept, values) for values, _ in swept.parts]
    return list(dict.fromkeys(row for row, _ in places)), list(dict.fromkeys(column for _, column in places))


def _place(swept: Swept, values: Mapping[str, str]) -> tuple[str, str]:
    """Return the row and the column of a combination."""
    down, across = _axes(swept)
    return ", ".join(values[axis] for axis in down), values.get(across, "")


def _axes(swept: Swept) -> tuple[list[str], str]:
    """Return the axes that rows stand for, and that of columns: the shortest, as columns are wide, if there are two."""
    if len(swept.axes) == 1:
        return list(swept.axes), ""
    *_, across = sorted(swept.axes, key=lambda axis: -len(swept.axes[axis]))
    return [axis for axis in swept.axes if axis != across], across
