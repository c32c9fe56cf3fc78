"""Chart of the speedup that each change gives each algorithm."""

import math
import textwrap

from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from testbed.analysis.figures.drawing.fonts import elide, escape_text
from testbed.analysis.figures.drawing.paper_layout import PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, GREY, assign_styles, style_axes
from testbed.analysis.text.formatting import capitalise
from testbed.listing import format_count
from testbed.tools.what_if.findings import AlgorithmGains, Findings, Gain
from testbed.tools.what_if.text import HEADINGS, THROUGHPUT, describe_gains, format_confirmation, list_remarks

WIDTH = 7.0
ROW_HEIGHT = 0.21
"""Height of one change in inches."""
FONT_SIZE = 8
LABEL_WIDTH = 200
"""Maximum width of the name of a change in points."""
LABEL_LENGTH = 46
"""Number of characters after which the name of a change continues on another line."""
BAR_OPACITY = 0.6


@escape_text
def plot_gains(findings: Findings) -> PaperFigure:
    """Plot one panel per algorithm, with bars for the time to target and circles for samples per second."""
    heights = [max(2, _place_rows(algorithm)[-1][0] + 1) for algorithm in findings.algorithms]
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
    handles: list[Line2D | Patch] = [Patch(color=GREY, alpha=BAR_OPACITY, label=label)]
    if any(gain.throughput for gain in gains):
        label = f"{capitalise(THROUGHPUT)}: one short run"
        handles.append(Line2D([], [], color=BLACK, marker="o", markersize=4, fillstyle="none", ls="", label=label))
    figure.legend(handles=handles, loc="outside upper center", ncols=2, frameon=False, fontsize=FONT_SIZE)
    return figure


def _choose_limits(gains: list[Gain]) -> tuple[float, float]:
    """Return an axis range that covers all estimates, and their intervals unless these would dwarf them."""
    speedups = [speedup for gain in gains for speedup in (gain.throughput, gain.speedup) if speedup]
    factors = [1.0, *(speedup.factor for speedup in speedups if math.isfinite(speedup.factor))]
    ends = [*factors, *(end for speedup in speedups for end in speedup.interval or ())]
    left = max(min(ends), 0.7 * min(factors))
    right = min(max(ends), 1.4 * max(factors))
    margin = max(0.05, 0.02 * (right - left))
    return left - margin, right + margin


def _place_rows(algorithm: AlgorithmGains) -> list[tuple[float, str, Gain | None]]:
    """Return the position and the label of each row, and its change unless it is a heading."""
    rows: list[tuple[float, str, Gain | None]] = []
    position = 0.0
    for group, heading in HEADINGS.items():
        gains = algorithm.select(group)
        if gains:
            rows.append((position, heading, None))
            position += 1
        for gain in gains:
            lines = textwrap.wrap(capitalise(gain.change), LABEL_LENGTH)
            extra = 0.6 * (len(lines) - 1)
            label = "\n".join(elide(line, FONT_SIZE, LABEL_WIDTH) for line in lines)
            rows.append((position + extra / 2, label, gain))
            position += 1 + extra
    return rows or [(0.0, "", None)]


def _draw_gain(axes: Axes, row: float, gain: Gain, colour: str) -> None:
    left, right = axes.get_xlim()
    if gain.speedup:
        factor = min(gain.speedup.factor, right)
        is_filled = gain.group != "diagnosis"
        axes.barh(row, factor - 1, left=1, height=0.7, color=colour, ec=colour, fill=is_filled, alpha=BAR_OPACITY)
        if gain.speedup.interval:
            low, high = gain.speedup.interval
            axes.plot([max(low, left), min(high, right)], [row, row], color=BLACK, linewidth=1)
        if gain.speedup.bound:
            axes.plot(factor, row, marker=gain.speedup.bound, color=BLACK, markersize=4)
    if gain.throughput:
        axes.plot(gain.throughput.factor, row, marker="o", color=BLACK, markersize=4, fillstyle="none", zorder=3)
    text = format_confirmation(gain) or "not measured"
    shade = GREY if gain.time is None else BLACK
    axes.text(1.02, row, text, transform=axes.get_yaxis_transform(), size=FONT_SIZE, va="center", color=shade)


def _draw_panel(axes: Axes, algorithm: AlgorithmGains, colour: str) -> None:
    positions, labels, gains = zip(*_place_rows(algorithm), strict=True)
    for position, gain in zip(positions, gains, strict=True):
        if gain:
            _draw_gain(axes, position, gain, colour)
    if any(gain.time is not None for gain in algorithm.gains):
        axes.text(1.02, 1.0, capitalise(algorithm.measure), transform=axes.transAxes, size=FONT_SIZE, color=GREY)
    axes.set_yticks(positions, labels)
    for label, gain in zip(axes.get_yticklabels(), gains, strict=True):
        label.set_fontweight("normal" if gain else "bold")
    axes.set_ylim(positions[-1] + 0.6, -0.6)
    axes.axvline(1, color=GREY, linewidth=0.8)
    axes.set_title(
        elide(algorithm.name, FONT_SIZE + 1, LABEL_WIDTH, True), loc="left", size=FONT_SIZE + 1, weight="bold"
    )
    style_axes(axes)
    axes.spines["left"].set_visible(False)
    left, right = axes.get_xlim()
    ticks = [tick for tick in axes.get_xticks() if left <= tick <= right and abs(tick - 1) > 0.07 * (right - left)]
    axes.set_xticks([1, *ticks], [f"{tick:g}x" for tick in (1, *ticks)])
    axes.tick_params(labelsize=FONT_SIZE)
    axes.tick_params(axis="y", length=0, labelcolor=BLACK)
