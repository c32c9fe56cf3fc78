"""Curves as SVG that a page stretches to any size: coordinates are shares of the plot, in thousandths."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from matplotlib.ticker import MaxNLocator

from testbed.analysis.figures.metric_axis import limits
from testbed.analysis.figures.styles import CONTROL_GREY, styles_of
from testbed.spec.metric import Metric
from testbed.web.summary import Curve

FULL = 1000
DASHES = {"-": "", "--": "6 4", "-.": "9 3 2 3", ":": "2 3"}
"""The figures' dashes as SVG has them, in pixels."""


@dataclass(frozen=True)
class Stroke:
    """How a line is drawn, and its name in the legend."""

    name: str
    colour: str
    dashes: str = ""


@dataclass(frozen=True)
class Line:
    """A curve in the plot."""

    stroke: Stroke
    path: str
    band: str
    """outline of the range over seeds; empty without one."""


@dataclass(frozen=True)
class Tick:
    """A value on an axis."""

    at: float
    """percent of the plot, from the left or from the top."""
    text: str


@dataclass(frozen=True)
class Chart:
    """Scores over time."""

    title: str
    lines: tuple[Line, ...]
    goals: tuple[Tick, ...]
    """the targets."""
    times: tuple[Tick, ...]
    scores: tuple[Tick, ...]

    @property
    def legend(self) -> list[Stroke]:
        """Every stroke once."""
        return list(dict.fromkeys(line.stroke for line in self.lines))


def strokes(labels: Iterable[str], controls: Collection[str] = ()) -> dict[str, Stroke]:
    """A stroke for each algorithm, the same as in the figures of an experiment with these algorithms."""
    styles = styles_of(sorted(set(labels)), controls)
    return {label: Stroke(label, style.colour, DASHES[style.dash]) for label, style in styles.items()}


def draw(
    title: str,
    curves: Sequence[tuple[Stroke, Curve]],
    metric: Metric,
    targets: Iterable[float],
    horizon: float,
) -> Chart:
    """Draw curves on common axes. Scores far worse than most, as those of the first models, are cut off."""
    goals = sorted(set(targets))
    horizon = horizon or 1.0  # if there are only initial models
    controls = [curve.scores[-1] for stroke, curve in curves if stroke.colour == CONTROL_GREY]
    low, high = _limits([curve.scores for _, curve in curves], metric, goals, controls)

    def x(time: float) -> int:
        return round(FULL * min(1.0, time / horizon))

    def y(score: float) -> int:
        share = (high - score) / (high - low) if math.isfinite(score) else math.copysign(2.0, -score)
        return round(FULL * min(2.0, max(-1.0, share)))  # lines leave the plot instead of running along its edge

    lines = []
    for stroke, curve in curves:
        at = [x(time) for time in curve.times]
        band = ""
        if curve.range is not None:
            lower, upper = (_steps(at, [y(score) for score in edge]) for edge in curve.range)
            band = _path([*upper, *reversed(lower)]) + "Z"
        lines.append(Line(stroke, _path(_steps(at, [y(score) for score in curve.scores])), band))
    return Chart(
        title,
        tuple(lines),
        tuple(Tick(y(goal) / 10, metric.goal(goal)) for goal in goals),
        tuple(Tick(x(time) / 10, f"{time:g}") for time in _round_values(0.0, horizon)),
        tuple(Tick(y(score) / 10, metric.shown(score)) for score in _round_values(low, high)),
    )


def _limits(
    scores: Sequence[Sequence[float]], metric: Metric, goals: Sequence[float], controls: Sequence[float] = ()
) -> tuple[float, float]:
    """Return the lowest and the highest score to show, as figures do for each of the targets."""
    known = [finite for curve in scores if (finite := [score for score in curve if math.isfinite(score)])]
    if not known:
        return 0.0, 1.0
    best, worst = (pick(map(pick, known)) for pick in ((max, min) if metric.rises else (min, max)))
    finals = [curve[-1] for curve in known]
    lows, highs = zip(*(limits(finals, best, worst, metric, goal, controls) for goal in goals or [best]), strict=True)
    return min(lows), max(highs)


def _round_values(low: float, high: float) -> list[float]:
    values = MaxNLocator(nbins=5, steps=[1, 2, 2.5, 5, 10]).tick_values(low, high)
    return [round(float(value), 10) for value in values if low <= value <= high]


def _steps(at: Sequence[int], heights: Sequence[int]) -> list[tuple[int, int]]:
    """The corners of a step function; points that change nothing are left out."""
    corners: list[tuple[int, int]] = []
    for x, y in zip(at, heights, strict=True):
        if corners and corners[-1][1] != y:
            corners.append((x, corners[-1][1]))
        if not corners or corners[-1][1] != y:
            corners.append((x, y))
    return [*corners, (at[-1], heights[-1])] if at else []


def _path(corners: Sequence[tuple[int, int]]) -> str:
    return "M" + "L".join(f"{x} {y}" for x, y in corners) if corners else ""


def legend_of(charts: Iterable[Chart]) -> Mapping[str, Stroke]:
    """The strokes of several charts by name."""
    return {stroke.name: stroke for chart in charts for stroke in chart.legend}
