"""Bar chart of each algorithm's speedup in time to target, with confidence intervals."""

from __future__ import annotations

import math
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, NullLocator

from testbed.analysis.exports import comparison_frame
from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.paper_layout import LABEL_SIZE, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.point_labels import HALO
from testbed.analysis.figures.styles import BLACK, get_styles
from testbed.analysis.measures.confidence_intervals import RATIO_INTERVAL_NAME
from testbed.analysis.measures.speedup import Speedup, compare_times
from testbed.analysis.measures.summary import get_time_limits
from testbed.analysis.text.headline import format_short_speedup
from testbed.record.results import Results
from testbed.spec.metric import METRICS


def plot_speedups(results: Results, baseline: str = "", width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot each algorithm's speedup over `baseline`, fastest first. Return None if there is nothing to compare.

    `baseline` defaults to the slowest algorithm that reached the target. If either algorithm missed the target, the
    speedup is a bound, drawn as a pale bar with an arrow.

    Raises:
        ValueError: If `baseline` has no finished run.
    """
    labels = list(dict.fromkeys(results.done["algorithm"]))
    if baseline and baseline not in labels:
        raise ValueError(f"baseline {baseline!r} has no finished run; choose one of {labels}")
    medians = _get_times(results)["median"]
    if len(medians) < 2 or np.isinf(medians).all():
        return None
    base = baseline or str(medians[np.isfinite(medians)].idxmax())
    times = _get_times(results, base).sort_values("median", kind="stable")
    medians = times["median"]
    horizon, styles = results.horizon, get_styles(results)
    others = [str(label) for label in times.index if label != base]
    limits = get_time_limits(results, horizon.time)
    factors = {label: compare_times(medians[label], medians[base], (limits[label], limits[base])) for label in others}
    goal = METRICS[horizon.metric].format_target(horizon.target)
    num_seeds = int(times["seeds"].max())
    notes = f"Whiskers show {RATIO_INTERVAL_NAME}." if num_seeds > 1 else "Single seed."
    if any(speedup is not None and speedup.bound for speedup in factors.values()):
        notes += " Arrows mark bounds: the algorithm or the baseline missed the target."
    if num_seeds > 1 and times.loc[others, ["factor_low", "factor_high"]].isin([0, math.inf]).any(axis=None):
        notes += " Whiskers without a cap are unbounded."
    title = _format_title(styles[times.index[0]].name, factors.get(times.index[0]), styles[base].name, goal)
    fig = paper.create_figure(results, title, 0.45 + 0.2 * len(others), width, [notes])
    (axes,) = paper.add_panels(fig, 1, 1)
    axes.set_xscale("log")
    xlim = _compute_limits(times.loc[others], factors)
    axes.set_xlim(*xlim)
    for row, label in enumerate(others):
        factor = factors[label]
        if factor is not None:
            _draw_bar(axes, row, factor, styles[label].colour)
            if times["seeds"][label] > 1 and not factor.bound:
                _draw_whisker(axes, row, times["factor_low"][label], times["factor_high"][label])
        text = format_short_speedup(factor)
        axes.text(1.02, row, text, transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL_SIZE)
    axes.axvline(1, color=BLACK, linewidth=1)
    axes.set_ylim(len(others) - 0.5, -0.5)
    axes.set_yticks(range(len(others)), [styles[label].name for label in others])
    axes.set_xticks(_choose_ticks(*xlim))
    axes.xaxis.set_minor_locator(NullLocator())
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}x"))
    axes.set_xlabel(f"speedup over {styles[base].name}", fontsize=LABEL_SIZE)
    return fig


def _get_times(results: Results, baseline: str = "") -> pd.DataFrame:
    """Return the time-to-target rows of the comparison, indexed by algorithm."""
    frame = comparison_frame(results, baseline)
    ranked = ~frame["algorithm"].isin(set(results.controls) - {baseline})
    return frame[ranked & (frame["quantity"] == "time")].set_index("algorithm")


def _format_title(best: str, speedup: Speedup | None, base: str, goal: str) -> str:
    """Describe the speedup of the fastest algorithm over the baseline."""
    if speedup is None or f"{speedup.factor:.3g}" == "1":
        return f"No algorithm reaches {goal} faster than {base}"
    qualifier = "at least " if speedup.bound else ""
    return f"{best} reaches {goal} {qualifier}{speedup.factor:.3g} times faster than {base}"


def _compute_limits(times: pd.DataFrame, factors: dict[str, Speedup | None]) -> tuple[float, float]:
    """Return axis limits that include all bars and finite interval bounds."""
    ends = [speedup.factor for speedup in factors.values() if speedup is not None]
    ends += [end for end in (*times["factor_low"], *times["factor_high"]) if math.isfinite(end) and end > 0]
    return min([0.8, *(0.8 * end for end in ends)]), max([1.25, *(1.25 * end for end in ends)])


def _choose_ticks(low: float, high: float) -> list[float]:
    """Return at least three ticks including 1, from the 1-2-5 series if possible and otherwise evenly spaced."""
    exponents = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
    log_ticks = [digit * 10.0**exponent for exponent in exponents for digit in (1, 2, 5)]
    linear = ([step * count for count in range(1, math.floor(high / step) + 1)] for step in (1.0, 0.5, 0.2, 0.1))
    choices = [[tick for tick in ticks if low <= tick <= high] for ticks in (log_ticks, *linear)]
    return next((ticks for ticks in choices if len(ticks) >= 3), choices[-1])


def _draw_bar(axes: Axes, row: int, speedup: Speedup, colour: str) -> None:
    """Draw a bar from 1 to the speedup. A bound is drawn pale with an arrow."""
    factor, bound = speedup.factor, speedup.bound
    axes.barh(row, factor - 1, left=1, height=0.62, color=colour, alpha=0.45 if bound else 1.0)
    if bound:
        axes.plot(factor, row, marker=">" if bound == ">" else "<", markersize=6, color=colour, clip_on=False)


def _draw_whisker(axes: Axes, row: int, low: float, high: float) -> None:
    """Draw an interval. An unbounded end extends to the frame and has no cap."""
    left, right = axes.get_xlim()
    ends = max(low, left), min(high, right)
    style: dict[str, Any] = {"color": BLACK, "path_effects": HALO, "zorder": 3}
    axes.plot(ends, [row, row], linewidth=1.2, **style)
    caps = [end for end, known in zip(ends, (low > left, high < right), strict=True) if known]
    axes.plot(caps, [row] * len(caps), "|", markersize=5, markeredgewidth=1.2, **style)
