"""Score over time, and over what was sent: the last part of the way to the target."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, NullFormatter

from testbed.analysis.figures.comparison import clock
from testbed.analysis.figures.metric_axis import outside_in_words, score_axis
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Sheet, legend, panels, sheet
from testbed.analysis.figures.styles import INK, LOG_FROM, Style, styles_of
from testbed.analysis.measures.curves import deciding_steps, mean_curve, with_payload
from testbed.analysis.measures.network_bytes import crossing
from testbed.analysis.measures.summary import Summary, summarise
from testbed.analysis.text.caption import replicas_in_words
from testbed.analysis.text.headline import answer, unit_of_bytes
from testbed.record.results import Results

BETWEEN_MARKS = 0.12
"""of the axes' width: the least distance between a curve's marks."""
EDGE = 0.03
"""of the axes' height: half a mark, and a little more."""


def over_time(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw the score over time, on a page also over megabytes sent; None without evaluated models."""
    if results.metrics.empty:
        return None
    summary = summarise(results)
    steps = deciding_steps(results)
    if steps.empty:
        return None
    steps = with_payload(steps, crossing(results))
    size, unit = unit_of_bytes(steps["sent"].max())
    steps = steps.assign(sent=steps["sent"] / size)
    notes = ["Lines are means over seeds, bands their range"] if results.done["seed"].nunique() > 1 else []
    both = width == PAGE and not results.messages.empty
    # The warnings in the caption already name lost runs and undelivered models.
    finding = answer(replace(summary, lost=(), undelivered=""))
    room = sheet(results, finding, 2.5, width, [*notes, replicas_in_words(results)])
    drawn = panels(room, 1 + both, 2, sharey=True)
    styles = styles_of(results.algorithms, results.controls)
    _time(drawn[0], steps, summary, styles)
    drawn[0].set_xlabel(clock(results), fontsize=LABEL)
    if both:
        curves(drawn[1], steps, "sent", styles)
        drawn[1].set_xlabel(f"messages of all nodes ({unit})", fontsize=LABEL)
    for axes in drawn:
        score_lines(axes, summary.target)
    score_axis(drawn[0], steps, summary.metric, summary.target)
    for axes in drawn:
        mark_curves(axes, styles)
    drawn[0].set_ylabel(summary.metric.words, fontsize=LABEL)
    if outside := outside_in_words(steps, drawn[0].get_ylim(), summary.metric):
        room.caption += f" {outside}."
    labels = [one.algorithm for one in summary.algorithms if one.algorithm in set(steps["algorithm"])]
    legend(room, [*score_marks({label: styles[label] for label in labels}), target_mark(summary.short_goal)])
    return room


def curves(axes: Axes, steps: pd.DataFrame, over: str, styles: dict[str, Style]) -> None:
    """Draw a band and a line for each algorithm; on a logarithmic axis where some go much further than others.

    Each begins where all its seeds have published a trained model.
    """
    furthest = []
    steps = steps[steps[over] > 0]
    for label, runs in steps.groupby("algorithm", sort=False):
        last = float(runs.groupby("seed")[over].max().min())
        curve = mean_curve(runs, over=over)
        curve = curve[curve[over] <= last]
        if curve.empty:
            continue
        score_curve(axes, str(label), curve, over, styles[str(label)])
        furthest.append(last)
    if furthest and max(furthest) > LOG_FROM * min(furthest):
        axes.set_xscale("log")
        axes.xaxis.set_minor_formatter(NullFormatter())
    else:
        axes.set_xlim(left=0)
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.10g}"))


def score_curve(axes: Axes, label: str, curve: pd.DataFrame, over: str, style: Style) -> None:
    """Draw one algorithm's mean as steps and its range as a band; `mark_curves` says where the marks are."""
    at = curve[over].to_numpy(float)
    low, high, mean = (curve[name].to_numpy(float) for name in ("low", "high", "mean"))
    axes.fill_between(at, low, high, step="post", color=style.colour, alpha=0.15, linewidth=0)
    axes.step(at, mean, where="post", label=label, **style.line)


def mark_curves(axes: Axes, styles: dict[str, Style]) -> None:
    """Keep some of the marks that tell curves apart in greyscale, none of them cut by the frame.

    The limits of the axes have to be final. Every curve begins its marks elsewhere, so that those of curves close
    together do not hide each other.
    """
    for line in axes.get_lines():
        if style := styles.get(str(line.get_label())):
            across, up = (axes.transScale + axes.transLimits).transform(np.asarray(line.get_xydata())).T
            inside = np.flatnonzero((up > EDGE) & (up < 1 - EDGE) & (across <= 1))
            due = across[inside[0]] + BETWEEN_MARKS * (0.3 * style.place % 1) if len(inside) else 0.0
            marks = list(inside[-1:]) if len(inside) and across[inside[-1]] < due else []
            for place in inside:
                if across[place] >= due:
                    marks.append(place)
                    due = across[place] + BETWEEN_MARKS
            line.set_markevery([int(place) for place in marks])


def score_lines(axes: Axes, target: float) -> None:
    """Draw the target and a faint grid."""
    axes.axhline(target, color=INK, linestyle=(0, (4, 3)), linewidth=0.8, zorder=1.5)
    axes.grid(axis="y", color="#e6e6e6", linewidth=0.6)


def score_marks(styles: dict[str, Style]) -> list[Line2D]:
    """Return a legend's mark for every algorithm."""
    return [Line2D([], [], label=label, **style.line) for label, style in styles.items()]


def target_mark(goal: str) -> Line2D:
    """Return the legend's mark for the target."""
    return Line2D([], [], color=INK, linestyle=(0, (4, 3)), linewidth=0.8, label=f"target {goal}")


def _time(axes: Axes, steps: pd.DataFrame, summary: Summary, styles: dict[str, Style]) -> None:
    """Draw each algorithm until its last run ends."""
    for label, runs in steps.groupby("algorithm", sort=False):
        end = summary.ends.get(str(label), summary.horizon)
        curve = mean_curve(runs, np.unique(np.append(runs["time"].to_numpy(float), end)))
        score_curve(axes, str(label), curve, "time", styles[str(label)])
    axes.set_xlim(0, max(summary.ends.get(one.algorithm, summary.horizon) for one in summary.algorithms))
