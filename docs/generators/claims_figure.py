"""Measured speedups with their intervals, next to the speedups that a paper claims."""

import math
from collections.abc import Mapping, Sequence

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.styles import BLACK, GREY
from testbed.analysis.figures.paper.speedups import draw_whisker, set_speedup_axis
from testbed.analysis.measures.inference.significance import compute_speedup
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.measures.summary import Summary
from testbed.tools.studies.claim_schema import Claim

COLUMNS = 3
CLAIM_COLOUR = "#A6DBC9"


@escape_text
def plot_claim(claim: Claim, grid: Mapping[str, Summary], controls: Sequence[str] = ()) -> Figure:
    """Plot a panel for each baseline of a claim, with a row for each named configuration in `grid`.

    Each label in `controls` adds a panel without a claimed speedup.
    """
    claims: dict[str, Sequence[float]] = {**claim.faster_than, **dict.fromkeys(controls, ())}
    speedups = {}
    values: list[float] = []
    for baseline, claimed in claims.items():
        speedups[baseline] = [_find_speedup(summary, claim.algorithm, baseline) for summary in grid.values()]
        values += claimed
        for speedup in filter(None, speedups[baseline]):
            values += [speedup.factor, *(speedup.interval or ())]
    columns = 2 if len(speedups) == 4 else COLUMNS
    height = 0.5 + math.ceil(len(speedups) / columns) * (0.5 + 0.18 * len(grid))
    figure = Figure(figsize=(paper.PAGE_WIDTH, height), layout="constrained")
    get_name = next(iter(grid.values())).get_name
    for axes, baseline in zip(paper.add_panels(figure, len(speedups), columns), speedups, strict=True):
        paper.set_title(axes, f"Over {get_name(baseline)}")
        set_speedup_axis(axes, values)
        axes.set_yticks(range(len(grid)), list(grid))
        axes.tick_params(labelbottom=True)
        _draw_panel(axes, speedups[baseline], claims[baseline])
    figure.supxlabel(f"Speedup of {get_name(claim.algorithm)} in time to target", fontsize=paper.LABEL_SIZE)
    handles = [
        Line2D([], [], color=BLACK, marker="o", markersize=4, label="measured, with 95% interval"),
        Patch(color=CLAIM_COLOUR, label="claimed"),
    ]
    if 0 in values or math.inf in values or any(item and item.bound for row in speedups.values() for item in row):
        handles.append(Line2D([], [], color=BLACK, marker=">", markersize=4, linestyle="", label="unbounded"))
    paper.add_legend(figure, handles)
    return figure


def _find_speedup(summary: Summary, algorithm: str, baseline: str) -> Speedup | None:
    rows = {row.algorithm: row for row in summary.algorithms}
    if algorithm not in rows or baseline not in rows:
        return None
    return compute_speedup(rows[algorithm], rows[baseline])


def _draw_panel(axes: Axes, speedups: Sequence[Speedup | None], claimed: Sequence[float]) -> None:
    if claimed:
        is_range = min(claimed) < max(claimed)
        axes.axvspan(min(claimed), max(claimed), color=CLAIM_COLOUR, linewidth=0 if is_range else 2.5)
    axes.axvline(1, color=GREY, linewidth=0.8)
    axes.set_ylim(len(speedups) - 0.5, -0.5)
    for row, speedup in enumerate(speedups):
        if speedup is None:
            axes.text(1.1, row, "not measured", va="center", size=paper.SMALL_SIZE, color=GREY)
        elif speedup.bound == ">":
            draw_whisker(axes, row, speedup.factor, math.inf)
        elif speedup.bound == "<":
            draw_whisker(axes, row, 0, speedup.factor)
        else:
            axes.plot(speedup.factor, row, "o", markersize=4, color=BLACK, zorder=4)
            if speedup.interval:
                draw_whisker(axes, row, *speedup.interval)
