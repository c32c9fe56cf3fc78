"""Figure of how much of their time workers compute, over the speed of links, beside what the usual formula says."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, LogLocator, NullLocator

from testbed.analysis.figures.fonts import escape_text
from testbed.analysis.figures.metric_vs_time import score_marks
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Room, Sheet, heading, legend, panels, sheet
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import GREY, Style, styles_of
from testbed.analysis.measures.link_speed import SpeedCurve
from testbed.analysis.text.link_speed import place, speeds_in_words
from testbed.record.results import Results

if TYPE_CHECKING:
    from testbed.analysis.measures.sweep import Swept

NOTES = ["Dashed: by the formula, which knows steps and bytes / speed, but neither delay nor loss"]
FORMULA = (0, (3, 2))
"""how its lines are dashed."""


@escape_text
def over_speeds(swept: Swept, example: Results) -> Figure:
    """Draw a panel for each combination of the matrix's other axes, for a screen."""
    across, down = _rows(swept.speeds)
    room = titled_sheet(_common(swept, example), speeds_in_words(swept.speeds), 0.4 + 1.9 * down, NOTES)
    _fill(room, swept.speeds, across)
    return room.figure


@escape_text
def link_speed(swept: Swept, example: Results, width: float = PAGE) -> Sheet:
    """Draw the same for a paper."""
    across, down = _rows(swept.speeds) if width == PAGE else (1, len(_places(swept.speeds)))
    room = sheet(_common(swept, example), speeds_in_words(swept.speeds), 0.4 + 1.6 * down, width, NOTES)
    _fill(room, swept.speeds, across)
    return room


def _common(swept: Swept, example: Results) -> Results:
    """Return the results that stand for all."""
    return replace(example, experiment=f"{swept.name}, its first combination")


def _places(curves: Sequence[SpeedCurve]) -> list[str]:
    """Return the names of panels."""
    return list(dict.fromkeys(map(place, curves)))


def _rows(curves: Sequence[SpeedCurve]) -> tuple[int, int]:
    """Return how many panels a page has side by side, and how many rows of them."""
    count = len(_places(curves))
    across = 2 if count in (2, 4) else min(3, count)
    return across, -(-count // across)


def _fill(room: Room, curves: Sequence[SpeedCurve], across: int) -> None:
    """Draw the panels, and a legend above them."""
    styles = styles_of(list(dict.fromkeys(curve.algorithm for curve in curves)))
    names = _places(curves)
    marks = [*score_marks(styles), Line2D([], [], color=GREY, linestyle=FORMULA, linewidth=1, label="by formula")]
    free = len(names) % across and across > 1
    drawn = panels(room, len(names) + bool(free), across, sharex=True, sharey=True)
    if free:  # there the legend has more room than above
        drawn[len(names) - across].tick_params(labelbottom=True)
        beside = drawn.pop()
        beside.axis("off")
        beside.legend(handles=marks, loc="center", frameon=False, fontsize=LABEL, labelspacing=0.7)
    else:
        legend(room, marks)
    for panel, name in zip(drawn, names, strict=True):
        heading(panel, name)
        for curve in curves:
            if place(curve) == name:
                _line(panel, curve, styles[curve.algorithm])
        panel.set_xscale("log")
        panel.xaxis.set_major_locator(LogLocator(10))
        panel.xaxis.set_minor_locator(NullLocator())
        panel.xaxis.set_major_formatter(FuncFormatter(_short_speed))
        panel.set_ylim(-3, 103)
        panel.set_yticks([0, 50, 90], ["0", "50", "90 %"])
        panel.grid(color=GREY, alpha=0.25, linewidth=0.5)
    room.supxlabel("speed of the links (bit/s)", fontsize=LABEL)
    room.supylabel("share of time computing", fontsize=LABEL)


def _line(axes: Axes, curve: SpeedCurve, style: Style) -> None:
    rates = [point.rate for point in curve.points]
    between = np.geomspace(rates[0], rates[-1], 200).tolist()
    by_formula = [100 * curve.share_by_formula(rate) for rate in between]
    axes.plot(between, by_formula, color=style.colour, linestyle=FORMULA, linewidth=0.9)
    axes.plot(between, [100 * curve.share_at(rate) for rate in between], color=style.colour, linewidth=1.3, zorder=3)
    shares = [100 * point.pace.share for point in curve.points]
    axes.plot(rates, shares, **{**style.line, "linestyle": ""}, zorder=3)
    low, high = (100 * np.array(ends) for ends in zip(*(point.shares for point in curve.points), strict=True))
    axes.vlines(rates, low, high, color=style.colour, linewidth=1.3)


def _short_speed(rate: float, _: int) -> str:
    """Format a speed as 100M or 10G."""
    return f"{rate / 1e9:g}G" if rate >= 1e9 else f"{rate / 1e6:g}M"
