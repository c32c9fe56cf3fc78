"""The axis of scores: the last part of the way to the target, where algorithms differ, rather than 0 to 100 %."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, MaxNLocator, NullFormatter

from testbed.spec.metric import Metric

MARGIN = 0.05
"""of the axis's length, beyond the best score."""
WHOLE_DESCENT = 100.0
"""Ratio of the first loss to the target from which the whole descent is shown, on a logarithmic axis."""


def score_limits(steps: pd.DataFrame, metric: Metric, target: float) -> tuple[float, float]:
    """Return the ends of an axis for `steps`, as `score_steps` returns them; see `limits`."""
    scores = steps["score"]
    controls = _finals(steps[steps["is_control"]]).to_list() if "is_control" in steps else []
    best = float(scores.max() if metric.rises else scores.min())
    return limits(_finals(steps), best, _first(steps), metric, target, controls)


def limits(
    finals: Iterable[float], best: float, worst: float, metric: Metric, target: float, controls: Iterable[float] = ()
) -> tuple[float, float]:
    """Return the ends of an axis for algorithms that end with the scores `finals`.

    It begins at twice the target's error (60 % for a target of 80 %), or lower where an algorithm ends lower. One that
    does not even get half the way to the target stays outside, unless its score is one of `controls`.
    """
    if metric.rises:
        best = max(best, target)
        near = [final for final in finals if final >= target / 2] + list(controls)
        low = max(2 * target - 1, target / 2) if near else 0.0
        low = min([low, *(end - MARGIN * (best - end) - 0.01 for end in near)])
        return low, min(best + MARGIN * (best - low), 1 + MARGIN * (1 - low) / 2)
    best = min(best, target)
    near = [final for final in finals if final <= 4 * target] + [final for final in controls if np.isfinite(final)]
    high = max([2 * target, *(final * (1 + MARGIN) for final in near)]) if near else (1 + MARGIN) * worst
    return best - MARGIN * (high - best), high


def score_axis(axes: Axes, steps: pd.DataFrame, metric: Metric, target: float) -> None:
    """Give the vertical axis its limits and numbers."""
    if metric.rises:
        axes.yaxis.set_major_locator(MaxNLocator(8, steps=[1, 2, 5, 10]))
        axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{round(100 * value, 2):g} %"))
    elif _first(steps) > WHOLE_DESCENT * target:
        axes.set_yscale("log")
        axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))
        axes.yaxis.set_minor_formatter(NullFormatter())
        return
    axes.set_ylim(score_limits(steps, metric, target))


def outside_in_words(steps: pd.DataFrame, axis: tuple[float, float], metric: Metric) -> str:
    """Name the algorithms that never come onto an axis from one end to the other, with their last scores; or ""."""
    low, high = axis
    best = steps.groupby("algorithm", sort=False)["score"].agg("max" if metric.rises else "min")
    finals = _finals(steps)
    away = best.index[best < low if metric.rises else best > high]
    ends = ", ".join(f"{label} ({metric.shown(finals[label], 1)})" for label in away)
    return f"Outside the axis, with the last score: {ends}" if ends else ""


def _finals(steps: pd.DataFrame) -> pd.Series[float]:
    """Return each algorithm's last score, the mean over its seeds."""
    return steps.groupby(["algorithm", "seed"], sort=False)["score"].last().groupby("algorithm", sort=False).mean()


def _first(steps: pd.DataFrame) -> float:
    """Return the highest loss with which a run begins; later ones may be endlessly higher for a moment."""
    scores = steps.groupby(["algorithm", "seed"], sort=False)["score"].first().to_numpy(float)
    return float(scores[np.isfinite(scores)].max(initial=0.0))
