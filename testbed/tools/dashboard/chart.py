"""Scalable SVG line charts. Path coordinates are in thousandths of the plot area."""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from matplotlib.ticker import MaxNLocator

from testbed.analysis.figures.drawing.metric_axis import compute_limits
from testbed.analysis.figures.drawing.styles import CONTROL_GREY, assign_styles
from testbed.analysis.report.plotly_helpers import choose_log_ticks
from testbed.analysis.report.sweep import (
    MARGIN,
    MAX_PANELS,
    MISSED_NOTE,
    compute_score_limits,
    compute_time_limits,
    list_panels,
    list_utilisation_panels,
)
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.axis_labels import format_score_label, format_time_label
from testbed.spec.horizon import NO_TARGET
from testbed.spec.metric import Metric
from testbed.tools.dashboard.summary import Curve

PLOT_SIZE = 1000
MAX_TICKS = 6
STRIP_HEIGHT = 60
"""Height of the strip that shows how many hosts are down."""
DASHES = {"-": "", "--": "6 4", "-.": "9 3 2 3", ":": "2 3"}
"""SVG dash array in pixels for each Matplotlib line style."""


@dataclass(frozen=True)
class LineStyle:
    """Line style and legend label."""

    name: str
    colour: str
    dashes: str = ""


@dataclass(frozen=True)
class Line:
    """A curve in the plot."""

    style: LineStyle
    path: str
    band: str
    """SVG path of the range over seeds; empty for a single seed."""
    stalls: tuple[tuple[float, float], ...] = ()
    """Positions of the stalled runs, in percent from the left and the top."""
    points: tuple[tuple[float, float], ...] = ()
    """Positions of circles, which on a learning curve mark where it reaches the target."""
    misses: tuple[tuple[float, float, float], ...] = ()
    """Position and relative size of a triangle for each configuration in which the target is not reached."""


@dataclass(frozen=True)
class Tick:
    """An axis tick."""

    position: float
    """Offset from the left or top edge, in percent."""
    text: str


@dataclass(frozen=True)
class Chart:
    """A line chart."""

    title: str
    lines: tuple[Line, ...]
    targets: tuple[Tick, ...]
    x_ticks: tuple[Tick, ...]
    y_ticks: tuple[Tick, ...]
    downtime: str = ""
    """SVG path of the number of hosts that are down, along the bottom edge."""
    downtime_label: str = ""
    x_label: str = "Time (s)"
    notes: Sequence[str] = ()

    @property
    def legend(self) -> list[LineStyle]:
        """Distinct line styles."""
        return list(dict.fromkeys(line.style for line in self.lines))


def assign_line_styles(
    labels: Iterable[str], controls: Collection[str] = (), references: Collection[str] = ()
) -> dict[str, LineStyle]:
    """Assign each algorithm the line style that it has in the Matplotlib figures."""
    styles = assign_styles(sorted(set(labels)), controls, references=references)
    return {label: LineStyle(label, style.colour, DASHES[style.dash]) for label, style in styles.items()}


def plot_curves(
    title: str, curves: Sequence[tuple[LineStyle, Curve]], metric: Metric, targets: Iterable[float], horizon: float,
    x_label: str = "Time (s)", log_start: float = 0.0, notes: Sequence[str] = (),
) -> Chart:  # fmt: skip
    """Plot curves on shared axes, clipping outliers. With `log_start`, the x-axis is logarithmic and starts there."""
    goals = sorted(set(targets) - {NO_TARGET})
    profiles = {id(curve.downtime): curve.downtime for _, curve in curves}.values()
    horizon = max([horizon, *(float(profile.edges[-1]) for profile in profiles if profile)])
    horizon = horizon or 1.0  # zero if only the initial models were evaluated
    controls = [curve.scores[-1] for style, curve in curves if style.colour == CONTROL_GREY]
    low, high = _compute_limits([curve.scores for _, curve in curves], metric, goals, controls)
    if any(profiles) and metric.is_fraction:  # an outage can stall training far below the target
        low = min([low, *(score for _, curve in curves for score in curve.scores if math.isfinite(score))])

    log_start = 0.0 if any(profiles) else log_start

    def to_x(time: float) -> int:
        if log_start:
            return round(PLOT_SIZE * min(1.0, math.log(max(1.0, time / log_start), horizon / log_start)))
        return round(PLOT_SIZE * min(1.0, time / horizon))

    def to_y(score: float) -> int:
        fraction = (high - score) / (high - low) if math.isfinite(score) else math.copysign(2.0, -score)
        # Clamp outside the plot, so that lines do not run along its edge.
        return round(PLOT_SIZE * min(2.0, max(-1.0, fraction)))

    lines = []
    for style, curve in curves:
        xs = [to_x(time) for time in curve.times]
        band = ""
        if curve.range is not None:
            lower, upper = (_find_corners(xs, [to_y(score) for score in edge]) for edge in curve.range)
            band = _format_path([*upper, *reversed(lower)]) + "Z"
        stalls = tuple((to_x(time) / 10, min(100.0, max(0.0, to_y(score) / 10))) for time, score in curve.stalls)
        path = _format_path(_find_corners(xs, [to_y(score) for score in curve.scores]))
        points = tuple((to_x(time) / 10, to_y(score) / 10) for time, score in curve.crossings)
        lines.append(Line(style, path, band, stalls, points))
    strip = label = ""
    if len(profiles) == 1 and (profile := next(iter(profiles))):  # experiments may have different outages
        heights = [round(PLOT_SIZE - STRIP_HEIGHT * count / profile.counts.max()) for count in (*profile.counts, 0)]
        strip = _format_path([(0, PLOT_SIZE), *_find_corners(list(map(to_x, profile.edges)), heights)]) + "Z"
        label = profile.label
    x_ticks = choose_log_ticks(log_start, horizon) if log_start else _choose_ticks(0.0, horizon)
    return Chart(
        title,
        tuple(lines),
        tuple(Tick(to_y(goal) / 10, metric.format_target(goal)) for goal in goals),
        tuple(Tick(to_x(time) / 10, _format_tick(time)) for time in x_ticks),
        tuple(Tick(to_y(score) / 10, metric.format_value(score)) for score in _choose_ticks(low, high)),
        strip,
        label,
        f"{x_label}, logarithmic" if log_start else x_label,
        notes,
    )


def plot_sweep_panels(sweep: SweepSummary) -> list[Chart]:
    """Plot the times to target, final scores or utilisation against an axis. A triangle marks a missed target."""
    is_time = not (sweep.bandwidth_curves or sweep.plots_scores)
    panels = list_utilisation_panels(sweep) if sweep.bandwidth_curves else list_panels(sweep)
    panels = panels[:MAX_PANELS]
    styles = assign_line_styles(sweep.algorithms, sweep.controls, sweep.references)
    names = sweep.display_names
    if sweep.bandwidth_curves:
        low, high = 0.0, 100.0
        quantity, levels = "Compute utilisation (%)", [0.0, 50.0, 90.0]
    elif sweep.plots_scores:
        low, high = compute_score_limits(panels)
        quantity, levels = format_score_label(sweep), _choose_ticks(low, high)
    else:
        low, high = compute_time_limits(sweep, panels)
        quantity, levels = format_time_label(sweep), choose_log_ticks(low, high)

    def to_y(value: float) -> float:
        if not is_time:
            return round(100 * (high - value) / (high - low), 1)
        return round(100 * math.log(high / max(value, low), high / low), 1)

    charts = []
    for panel in panels:
        xs, lines = [round(100 * (index + 0.5) / len(panel.ticks), 1) for index in range(len(panel.ticks))], []
        num_missed: Counter[float] = Counter()
        for label, rows in panel.series.items():
            points = [(x, to_y(time)) if math.isfinite(time) else None for x, time in zip(xs, rows[:, 0], strict=True)]
            segments = [[(round(10 * x), round(10 * y)) for x, y in (a, b)] for a, b in pairwise(points) if a and b]
            style, path = replace(styles[label], name=names[label]), "".join(map(_format_path, segments))
            missed = [x for x, time in zip(xs, rows[:, 0], strict=True) if is_time and math.isinf(time)]
            misses = tuple((x, to_y(high / MARGIN), 1 + 0.7 * num_missed[x]) for x in missed)  # each encloses the last
            num_missed.update(missed)
            lines.append(Line(style, path, "", points=tuple(filter(None, points)), misses=misses))
        x_ticks = tuple(map(Tick, xs, panel.ticks, strict=False))[:: -(-len(xs) // MAX_TICKS)]
        y_ticks = tuple(Tick(to_y(level), _format_tick(level)) for level in levels)
        title = ", ".join(filter(None, [quantity, panel.title]))
        notes = [MISSED_NOTE] if num_missed else []
        charts.append(Chart(title, tuple(lines), (), x_ticks, y_ticks, x_label=panel.x_label, notes=notes))
    return charts


def _format_tick(value: float) -> str:
    return f"{value / 1e6:g}M" if value >= 1e6 else f"{value / 1e3:g}k" if value >= 1e4 else f"{value:g}"


def _compute_limits(
    scores: Sequence[Sequence[float]], metric: Metric, goals: Sequence[float], controls: Sequence[float] = ()
) -> tuple[float, float]:
    """Return y-axis limits that cover the Matplotlib figure's range for each target, and most of the best curve."""
    curves = [finite for curve in scores if (finite := [score for score in curve if math.isfinite(score)])]
    if not curves:
        return 0.0, 1.0
    best, worst = (pick(map(pick, curves)) for pick in ((max, min) if metric.higher_is_better else (min, max)))
    finals = [curve[-1] for curve in curves]
    limits = [compute_limits(finals, best, worst, metric, goal, controls) for goal in goals or [best]]
    leader = next(curve for curve in curves if best in curve)
    is_reached = any(metric.meets_target(best, goal, 0.0) for goal in goals or [best])
    ends = [leader[len(leader) // 3]] if is_reached else [curve[0] for curve in curves]
    ends += [end for limit in limits for end in limit]
    return min(ends), max(ends) if max(ends) > min(ends) else min(ends) + 1


def _choose_ticks(low: float, high: float) -> list[float]:
    values = MaxNLocator(nbins=5, steps=[1, 2, 2.5, 5, 10], min_n_ticks=3).tick_values(low, high)
    return [round(float(value), 10) for value in values if low <= value <= high]


def _find_corners(xs: Sequence[int], ys: Sequence[int]) -> list[tuple[int, int]]:
    """Return the corners of a step function, omitting redundant points."""
    corners: list[tuple[int, int]] = []
    for x, y in zip(xs, ys, strict=True):
        if corners and corners[-1][1] != y:
            corners.append((x, corners[-1][1]))
        if not corners or corners[-1][1] != y:
            corners.append((x, y))
    return [*corners, (xs[-1], ys[-1])] if xs else []


def _format_path(corners: Sequence[tuple[int, int]]) -> str:
    return "M" + "L".join(f"{x} {y}" for x, y in corners) if corners else ""


def merge_legends(charts: Iterable[Chart]) -> Mapping[str, LineStyle]:
    """Merge the legends of several charts, keyed by label."""
    return {style.name: style for chart in charts for style in chart.legend}
