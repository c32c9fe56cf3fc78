"""Speed-up of each algorithm over a baseline in time to target, with intervals over seeds."""

from __future__ import annotations

import math
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, NullLocator

from testbed.analysis.exports import comparison_frame
from testbed.analysis.figures.paper_layout import LABEL, PAGE, SMALL, Sheet, panels, sheet
from testbed.analysis.figures.point_labels import HALO
from testbed.analysis.figures.styles import INK, styles_of
from testbed.analysis.measures.bootstrap import RATIO_INTERVAL_NAME
from testbed.analysis.measures.speedup import Speedup, compare
from testbed.analysis.measures.summary import time_limits
from testbed.analysis.text.headline import short_factor
from testbed.record.results import Results
from testbed.spec.metric import METRICS


def speedups(results: Results, baseline: str = "", width: float = PAGE) -> Sheet | None:
    """Draw a bar from 1 to each algorithm's speed-up, the fastest on top, with its interval over seeds.

    The default `baseline` is the slowest algorithm that reaches the target; ValueError if it has no finished run. Where
    one of the two never gets there, the factor is a bound: the bar is pale and ends in an arrow. None if there is
    nothing to compare.
    """
    labels = list(dict.fromkeys(results.done["algorithm"]))
    if baseline and baseline not in labels:
        raise ValueError(f"baseline {baseline!r} has no finished run; choose one of {labels}")
    medians = _times(results)["median"]
    if len(medians) < 2 or np.isinf(medians).all():
        return None
    base = baseline or str(medians[np.isfinite(medians)].idxmax())
    times = _times(results, base).sort_values("median", kind="stable")
    horizon = next(iter(results.specs.values())).horizon
    others = [str(label) for label in times.index if label != base]
    limits = time_limits(results, horizon.time)
    factors = {
        label: compare(times["median"][label], times["median"][base], (limits[label], limits[base])) for label in others
    }
    goal = METRICS[horizon.metric].goal(horizon.target)
    seeds = int(times["seeds"].max())
    notes = f"Whiskers show {RATIO_INTERVAL_NAME}." if seeds > 1 else "A single seed."
    if any(one is not None and one.bound for one in factors.values()):
        notes += " An arrow: one of the two never reached the target, so the factor is a bound."
    if seeds > 1 and times.loc[others, ["factor_low", "factor_high"]].isin([0, math.inf]).any(axis=None):
        notes += " A whisker without a cap has no known end."
    room = sheet(results, _finding(times, factors, base, goal), 0.45 + 0.2 * len(others), width, [notes])
    (axes,) = panels(room, 1, 1)
    axes.set_xscale("log")
    colours = styles_of(results.algorithms, results.controls)
    room_for = _limits(times.loc[others], factors)
    axes.set_xlim(*room_for)
    for row, label in enumerate(others):
        factor = factors[label]
        if factor is not None:
            _bar(axes, row, factor, colours[label].colour)
            if times["seeds"][label] > 1 and not factor.bound:
                _whisker(axes, row, times["factor_low"][label], times["factor_high"][label])
        axes.text(1.02, row, short_factor(factor), transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL)
    axes.axvline(1, color=INK, linewidth=1)
    axes.set_ylim(len(others) - 0.5, -0.5)
    axes.set_yticks(range(len(others)), others)
    axes.set_xticks(_ticks(*room_for))
    axes.xaxis.set_minor_locator(NullLocator())
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}x"))
    axes.set_xlabel(f"speed-up over {base}", fontsize=LABEL)
    return room


def _times(results: Results, baseline: str = "") -> pd.DataFrame:
    """Return the comparison's rows for time, by algorithm."""
    frame = comparison_frame(results, baseline)
    ranked = ~frame["algorithm"].isin(set(results.controls) - {baseline})
    return frame[ranked & (frame["quantity"] == "time")].set_index("algorithm")


def _finding(times: pd.DataFrame, factors: dict[str, Speedup | None], base: str, goal: str) -> str:
    """Name the fastest algorithm and its speed-up, or the baseline where none is faster."""
    best = str(times.index[0])
    factor = factors.get(best)
    if factor is None or f"{factor.factor:.3g}" == "1":
        return f"No algorithm reaches {goal} faster than {base}"
    least = "at least " if factor.bound else ""
    return f"{best} reaches {goal} {least}{factor.factor:.3g} times faster than {base}"


def _limits(times: pd.DataFrame, factors: dict[str, Speedup | None]) -> tuple[float, float]:
    """Return axis limits with room for every bar and every finite end of an interval."""
    ends = [one.factor for one in factors.values() if one is not None]
    ends += [end for end in (*times["factor_low"], *times["factor_high"]) if math.isfinite(end) and end > 0]
    return min([0.8, *(0.8 * end for end in ends)]), max([1.25, *(1.25 * end for end in ends)])


def _ticks(low: float, high: float) -> list[float]:
    """Return at least three factors between these, one of them 1: 0.5, 1, 2, 5 and so on, or evenly spaced ones."""
    exponents = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
    wide = [digit * 10.0**exponent for exponent in exponents for digit in (1, 2, 5)]
    even = ([step * count for count in range(1, math.floor(high / step) + 1)] for step in (1.0, 0.5, 0.2, 0.1))
    choices = [[tick for tick in ticks if low <= tick <= high] for ticks in (wide, *even)]
    return next((ticks for ticks in choices if len(ticks) >= 3), choices[-1])


def _bar(axes: Axes, row: int, speedup: Speedup, colour: str) -> None:
    """Draw a bar from 1 to the factor; pale and with an arrow if that is only a bound."""
    factor, bound = speedup.factor, speedup.bound
    axes.barh(row, factor - 1, left=1, height=0.62, color=colour, alpha=0.45 if bound else 1.0)
    if bound:
        axes.plot(factor, row, marker=">" if bound == ">" else "<", markersize=6, color=colour, clip_on=False)


def _whisker(axes: Axes, row: int, low: float, high: float) -> None:
    """Draw an interval; an unknown end runs to the frame and has no cap."""
    left, right = axes.get_xlim()
    ends = max(low, left), min(high, right)
    style: dict[str, Any] = {"color": INK, "path_effects": HALO, "zorder": 3}
    axes.plot(ends, [row, row], linewidth=1.2, **style)
    caps = [end for end, known in zip(ends, (low > left, high < right), strict=True) if known]
    axes.plot(caps, [row] * len(caps), "|", markersize=5, markeredgewidth=1.2, **style)
