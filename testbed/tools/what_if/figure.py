"""Chart of the speedup that each change gives each algorithm."""

from __future__ import annotations

import math

from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from testbed.analysis.figures.fonts import elide, escape_text
from testbed.analysis.figures.paper_layout import PaperFigure
from testbed.analysis.figures.styles import BLACK, GREY, assign_styles, style_axes
from testbed.analysis.text.formatting import capitalise, format_count
from testbed.tools.what_if.findings import AlgorithmGains, Findings, Gain
from testbed.tools.what_if.text import THROUGHPUT, describe_gains, format_confirmation, list_remarks

WIDTH = 7.0
ROW_HEIGHT = 0.17
"""Height of one change in inches."""
FONT_SIZE = 8
LABEL_WIDTH = 200
"""Maximum width of the name of a change in points."""
BAR_OPACITY = 0.45


@escape_text
def plot_gains(findings: Findings) -> PaperFigure:
    """Plot one panel per algorithm, with bars for samples per second and points for the time to target."""
    heights = [max(2, len(algorithm.gains)) for algorithm in findings.algorithms]
    height = 0.8 + ROW_HEIGHT * sum(heights) + 0.5 * len(heights)
    figure = PaperFigure(figsize=(WIDTH, height), facecolor="white", layout="constrained")
    FigureCanvasAgg(figure)
    figure.caption = " ".join([*map(describe_gains, findings.algorithms), *list_remarks(findings)])
    panels = figure.subplots(len(heights), 1, squeeze=False, height_ratios=heights)[:, 0]
    styles = assign_styles([algorithm.label for algorithm in findings.algorithms])
    gains = [gain for algorithm in findings.algorithms for gain in algorithm.gains]
    for axes, algorithm in zip(panels, findings.algorithms, strict=True):
        axes.set_xlim(*_choose_limits(gains))
        _draw_panel(axes, algorithm, styles[algorithm.label].colour)
    panels[-1].set_xlabel("Speedup over the unchanged experiment", size=FONT_SIZE)

    measures = " or ".join(dict.fromkeys(algorithm.measure for algorithm in findings.algorithms))
    label = f"{capitalise(measures)}: {format_count(len(findings.seeds), 'paired seed')} on {findings.engine}"
    if len(findings.seeds) > 1:
        label += ", 95% interval"
    handles: list[Line2D | Patch] = [Line2D([], [], color=BLACK, marker="o", markersize=4, linewidth=1, label=label)]
    if any(gain.throughput for gain in gains):
        handles.append(Patch(color=GREY, alpha=BAR_OPACITY, label=f"{capitalise(THROUGHPUT)}: one short run"))
    figure.legend(handles=handles, loc="outside upper center", ncols=2, frameon=False, fontsize=FONT_SIZE)
    return figure


def _choose_limits(gains: list[Gain]) -> tuple[float, float]:
    """Return an axis range that covers all estimates, and their intervals unless these would dwarf them."""
    speedups = [speedup for gain in gains for speedup in (gain.throughput, gain.speedup) if speedup]
    factors = [1.0, *(speedup.factor for speedup in speedups if math.isfinite(speedup.factor))]
    ends = [*factors, *(end for speedup in speedups for end in speedup.interval or ())]
    return max(min(ends), 0.7 * min(factors)) - 0.05, min(max(ends), 1.4 * max(factors)) + 0.05


def _draw_panel(axes: Axes, algorithm: AlgorithmGains, colour: str) -> None:
    left, right = axes.get_xlim()
    for row, gain in enumerate(algorithm.gains):
        if gain.throughput:
            axes.barh(row, gain.throughput.factor - 1, left=1, height=0.7, color=colour, alpha=BAR_OPACITY)
            axes.vlines(gain.throughput.factor, row - 0.35, row + 0.35, color=colour, linewidth=2, zorder=3)
        if gain.speedup:
            low, high = gain.speedup.interval or (gain.speedup.factor, gain.speedup.factor)
            axes.plot([max(low, left), min(high, right)], [row, row], color=BLACK, linewidth=1)
            axes.plot(gain.speedup.factor, row, marker=gain.speedup.bound or "o", color=BLACK, markersize=4)
        axes.text(
            1.02, row, format_confirmation(gain), transform=axes.get_yaxis_transform(), size=FONT_SIZE, va="center"
        )
    if any(gain.time is not None for gain in algorithm.gains):
        axes.text(1.02, 1.04, capitalise(algorithm.measure), transform=axes.transAxes, size=FONT_SIZE, color=GREY)
    labels = [elide(capitalise(gain.change), FONT_SIZE, LABEL_WIDTH) for gain in algorithm.gains]
    axes.set_yticks(range(len(labels)), labels)
    axes.set_ylim(len(labels) - 0.4, -0.6)
    axes.axvline(1, color=GREY, linewidth=0.8)
    axes.set_title(
        elide(algorithm.name, FONT_SIZE + 1, LABEL_WIDTH, True), loc="left", size=FONT_SIZE + 1, weight="bold"
    )
    style_axes(axes)
    axes.tick_params(labelsize=FONT_SIZE)
    axes.tick_params(axis="y", length=0, labelcolor=BLACK)
