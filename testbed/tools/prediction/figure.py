"""The figure of predicted and real learning curves, round times and times to target."""

import math
import textwrap
from collections.abc import Mapping, Sequence

from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.metric_axis import set_score_axis
from testbed.analysis.figures.drawing.styles import BLACK, GREY, assign_styles, style_axes
from testbed.analysis.quantities import format_time
from testbed.analysis.text.formatting import capitalise
from testbed.spec.metric import METRICS
from testbed.tools.prediction.errors import Row, Times
from testbed.tools.prediction.pairing import Pairing
from testbed.tools.prediction.text import format_error

WIDTH, CURVES_HEIGHT, ROW_HEIGHT = 8.0, 3.0, 0.42
"""Sizes in inches."""
BAR_HEIGHT = 0.38
FONT_SIZE = 8.5
TITLE_LENGTH = 100
PREDICTED_OPACITY = 0.35
LABEL_ROOM = 1.5
"""Width of a panel as a multiple of its longest bar."""


@escape_text
def plot_predictions(
    pairings: Sequence[Pairing], rows: Sequence[Row], title: str, target: str, trains: bool = False
) -> Figure:
    """Plot the times in bars, below the learning curves if there is one configuration. See `build_table`."""
    trains = trains or bool(target)
    layout = [["round", "target"] if target else ["round"]]
    heights = [0.5 + ROW_HEIGHT * len(rows)]
    has_curves = trains and len(pairings) == 1
    if has_curves:
        layout.insert(0, ["curves"] * len(layout[0]))
        heights.insert(0, CURVES_HEIGHT)
    figure = Figure(figsize=(WIDTH, sum(heights) + 1.0), facecolor="white", layout="constrained")
    FigureCanvasAgg(figure)
    figure.suptitle(textwrap.fill(title, TITLE_LENGTH), x=0.01, ha="left", size=10)
    panels = figure.subplot_mosaic(layout, height_ratios=heights)  # type: ignore[arg-type]

    styles = assign_styles(list(dict.fromkeys(row.label for row in rows)))
    colours = {label: style.colour for label, style in styles.items()}
    if has_curves:
        _draw_curves(panels["curves"], pairings[0], colours)
    heading = "Round time (s)" if trains else "Step time (s)"
    _draw_bars(panels["round"], rows, [row.round_time for row in rows], colours, heading)
    names = [", ".join(filter(None, (row.name, row.configuration))) for row in rows]
    panels["round"].set_yticks(range(len(rows)), names)
    if target:
        _draw_bars(panels["target"], rows, [row.time_to_target for row in rows], colours, f"Time to {target} (s)")
    handles = [Patch(color=GREY, alpha=PREDICTED_OPACITY, label="Predicted (error)"), Patch(color=GREY, label="Real")]
    figure.legend(handles=handles, loc="outside lower center", ncols=2, frameon=False, fontsize=FONT_SIZE)
    return figure


def _draw_curves(axes: Axes, pairing: Pairing, colours: Mapping[str, str]) -> None:
    horizon = pairing.real.results.horizon
    metric = METRICS[horizon.metric]
    for curve in pairing.predicted.get_curves("time"):
        axes.step(curve.x, curve.median, where="post", color=colours[curve.label], lw=4, alpha=PREDICTED_OPACITY)
    handles = []
    for curve in pairing.real.get_curves("time"):
        name = pairing.real.display_names[curve.label]
        handles += axes.step(curve.x, curve.median, where="post", color=colours[curve.label], lw=1.2, label=name)
    handles.append(Line2D([], [], color=GREY, lw=4, alpha=PREDICTED_OPACITY, label="Predicted"))
    if horizon.has_target:
        axes.axhline(horizon.target, color=GREY, lw=0.8, ls=":")
    set_score_axis(axes, pairing.real.steps, metric, horizon.target)
    style_axes(axes)
    axes.set_xlim(left=0)
    axes.set_xlabel("Time (s)", size=FONT_SIZE)
    axes.set_ylabel(capitalise(metric.label), size=FONT_SIZE)
    axes.legend(handles=handles, ncols=2, frameon=False, fontsize=FONT_SIZE)


def _draw_bars(axes: Axes, rows: Sequence[Row], times: Sequence[Times], colours: Mapping[str, str], label: str) -> None:
    longest = 0.0
    for index, (row, pair) in enumerate(zip(rows, times, strict=True)):
        error = format_error(pair)
        bars = (
            (index - BAR_HEIGHT / 2, pair.predicted, PREDICTED_OPACITY, f" ({error})" if error else ""),
            (index + BAR_HEIGHT / 2, pair.real, 1.0, ""),
        )
        for position, time, opacity, suffix in bars:
            length = 0.0 if math.isinf(time) else time
            longest = max(longest, length)
            axes.barh(position, length, BAR_HEIGHT, color=colours[row.label], alpha=opacity, linewidth=0)
            text = format_time(time, row.limit) + suffix
            axes.annotate(
                text, (length, position), (3, 0), textcoords="offset points", va="center", color=BLACK, size=8
            )
    style_axes(axes)
    axes.set_xlim(0, LABEL_ROOM * longest or 1.0)
    axes.set_ylim(len(rows) - 0.5, -0.5)
    axes.set_yticks([])
    axes.set_xlabel(label, size=FONT_SIZE)
