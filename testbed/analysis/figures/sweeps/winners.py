"""Grid of the fastest algorithm, its time and its margin per configuration, for sweeps with many algorithms."""

import math
from collections.abc import Mapping
from textwrap import fill

from matplotlib.axes import Axes
from matplotlib.patches import Rectangle

from testbed.analysis.figures.drawing.paper_layout import CHAR_WIDTH, CMAP, LABEL_SIZE, SMALL_SIZE, FigureLike
from testbed.analysis.figures.drawing.styles import BLACK, GREY
from testbed.analysis.measures.summary import Summary, Verdict
from testbed.analysis.quantities import format_time
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.axis_labels import format_axis
from testbed.analysis.text.formatting import format_label
from testbed.analysis.text.outcomes import format_final
from testbed.analysis.text.sweep import describe_lead, format_fastest

ROW_HEIGHT = 0.52
"""Row height in inches."""
LABEL_CHARS_PER_INCH = 3.5
"""Wrap width of row labels, in characters per inch of figure width."""
NOTE_SIZE = SMALL_SIZE - 0.5
"""Font size of the winning margin in points."""
BOLD_CHAR_WIDTH = 0.75
"""Mean width of a bold character as a fraction of the font size."""
MAX_SPEEDUP = 4.0
"""Speedup over the runner-up at which the bar's colour saturates."""
GRID_KEY = "Bars: shortest median time to target, blue if the lead is clear"
SCORE_GRID_KEY = "Cells: best mean final score, blue if the lead is clear"


def get_grid_height(sweep: SweepSummary) -> float:
    """Return the height of the grid in inches."""
    return 0.5 + ROW_HEIGHT * len(_get_labels(sweep)[0])


def draw_winners(fig: FigureLike, sweep: SweepSummary) -> None:
    """Draw a cell per configuration, with a bar for the shortest time that is shaded by a significant margin."""
    rows, columns = _get_labels(sweep)
    fig_width = fig.figure.get_figwidth()
    names = [fill(format_label(row), int(LABEL_CHARS_PER_INCH * fig_width), break_long_words=False) for row in rows]
    longest = max(len(line) for name in names for line in name.splitlines())
    width = (72 * fig_width - CHAR_WIDTH * LABEL_SIZE * (longest + 2)) / len(columns)
    axes: Axes = fig.subplots()
    axes.set_xlim(0, len(columns))
    axes.set_ylim(len(rows), 0)
    times = [row.time.value for _, summary in sweep.configs for row in summary.winning_rows[:1]]
    max_time = max(filter(math.isfinite, times), default=0.0)
    for values, summary in sweep.configs:
        row, column = _locate_cell(sweep, values)
        _draw_cell(axes, columns.index(column), rows.index(row), summary, width, max_time or 1.0)
    max_chars = max(1, int(width / (CHAR_WIDTH * LABEL_SIZE)))
    headers = [fill(format_label(column), max_chars, break_long_words=False) for column in columns]
    axes.set_xticks([index + 0.5 for index in range(len(columns))], headers, fontsize=LABEL_SIZE, color=BLACK)
    axes.set_yticks([index + 0.5 for index in range(len(rows))], names, fontsize=LABEL_SIZE, color=BLACK)
    axes.xaxis.tick_top()
    axes.xaxis.set_label_position("top")
    row_axes, column_axis = _split_axes(sweep)
    titles = {axis: format_axis(axis, [], sweep.axis_links.get(axis, ""))[0] for axis in (*row_axes, column_axis)}
    axes.set_xlabel(titles[column_axis], fontsize=LABEL_SIZE, color=GREY)
    axes.set_ylabel(", ".join(titles[axis] for axis in row_axes), fontsize=LABEL_SIZE, color=GREY)
    axes.tick_params(length=0)
    axes.spines[:].set_visible(False)


def _draw_cell(axes: Axes, x: int, y: int, summary: Summary, width: float, max_time: float) -> None:
    """Draw a cell that is `width` points wide. A bar of `max_time` seconds fills it, as does any final score."""
    best = summary.leaders if summary.winners else summary.winning_rows
    is_clear = summary.verdict is Verdict.SIGNIFICANT
    title = format_fastest(summary)
    shade = 0.0
    if is_clear and summary.has_target:
        runner_up = min((result.time.value for result in summary.ranked[1:]), default=math.inf)
        shade = min(math.log(max(runner_up / max(best[0].time.value, 1e-9), 1.0)) / math.log(MAX_SPEEDUP), 1.0)
    corner = x + 0.02, y + 0.05
    if best:
        colour = CMAP(0.2 + 0.25 * shade) if is_clear else "#DDDDDD"
        axes.add_patch(Rectangle(corner, 0.96 * min(1.0, best[0].time.value / max_time), 0.9, facecolor=colour))
        value = format_time(best[0].time.value) if summary.has_target else format_final(summary, best[0])
        fits = BOLD_CHAR_WIDTH * LABEL_SIZE * len(f"{title}: {value}") <= width
        title += f": {value}" if fits else f"\n{value}"
    axes.add_patch(Rectangle(corner, 0.96, 0.9, fill=False, edgecolor=GREY, linewidth=0.5))
    left = x + 0.02 + 3 / width
    size = min(LABEL_SIZE, width / (BOLD_CHAR_WIDTH * max(map(len, title.splitlines()))))
    axes.text(left, y + 0.37, title, fontsize=size, fontweight="bold", color=BLACK, va="center")
    lead = describe_lead(summary, width / (CHAR_WIDTH * NOTE_SIZE))
    axes.text(left, y + 0.78, lead, fontsize=NOTE_SIZE, color=BLACK, va="center")


def _get_labels(sweep: SweepSummary) -> tuple[list[str], list[str]]:
    """Return the row and column labels."""
    cells = [_locate_cell(sweep, values) for values, _ in sweep.configs]
    return list(dict.fromkeys(row for row, _ in cells)), list(dict.fromkeys(column for _, column in cells))


def _locate_cell(sweep: SweepSummary, values: Mapping[str, str]) -> tuple[str, str]:
    """Return the row and the column of a configuration."""
    row_axes, column_axis = _split_axes(sweep)
    return ", ".join(values[axis] for axis in row_axes), values.get(column_axis, "")


def _split_axes(sweep: SweepSummary) -> tuple[list[str], str]:
    """Split the matrix axes into row axes and a column axis. Columns are wide, so they use the shortest axis."""
    if len(sweep.axes) == 1:
        return list(sweep.axes), ""
    *_, column_axis = sorted(sweep.axes, key=lambda axis: -len(sweep.axes[axis]))
    return [axis for axis in sweep.axes if axis != column_axis], column_axis
