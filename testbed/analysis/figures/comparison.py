"""The main figure of a comparison: accuracy over time and over bytes sent.

Drawn with matplotlib's objects, never through pyplot, so that no global state is left behind in a notebook. The same
results give the same bytes: files contain neither dates nor versions.
"""

from __future__ import annotations

from dataclasses import replace
from io import BytesIO
from pathlib import Path
from typing import Any

import matplotlib
import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter

from testbed.analysis.figures.fonts import make_legible, take_wider_fonts
from testbed.analysis.figures.line_labels import write_along
from testbed.analysis.figures.metric_axis import score_axis
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import GREY, INK, LOG_FROM, Style, plain, styles_of
from testbed.analysis.measures.curves import EXACT, deciding_steps, mean_curve, with_payload
from testbed.analysis.measures.network_bytes import crossing
from testbed.analysis.measures.summary import AlgorithmSummary, Summary, summarise
from testbed.analysis.text.caption import replicas_in_words
from testbed.analysis.text.headline import answer, seconds, unit_of_bytes
from testbed.atomic_write import write_whole
from testbed.record.results import Results

WIDTH = 10.0
"""inches."""
PANELS = 3.3
"""inches of height; more where many lines need room for their names."""
HEADINGS, NUMBERS = 0.47, 0.6
"""inches above and below the panels."""
LETTERS = 1.12
"""size of the letters around the panels, times that of narrower figures."""
ROOM = 1.0
"""inches beside a line's end for its name and time; longer ones are set smaller."""
NAME_HEIGHT = 0.29
"""inches that a line's name takes, with its time below."""


def draw(results: Results, folder: Path, summary: Summary | None = None) -> list[Path]:
    """Write `time_to_accuracy.png` and `.pdf` into `folder`, which is created if missing; return both.

    `summary` is that of `results`, if already computed. ValueError as in `summarise`, and if there is no evaluated
    model to draw.
    """
    return save(time_to_accuracy(results, summary), folder, "time_to_accuracy")


take_wider_fonts()  # before any text is created

UNDATED = {"pdf": {"CreationDate": None, "Creator": None, "Producer": None}, "svg": {"Date": None, "Creator": None}}
"""leaves out metadata that would make equal figures differ as files."""


def save(figure: Figure, folder: Path, name: str, vector: str = "pdf") -> list[Path]:
    """Write a figure as PNG and as PDF or SVG into `folder`, which is created if missing; return both."""
    make_legible(figure)
    png, drawing = BytesIO(), BytesIO()
    figure.savefig(png, format="png", dpi=200, metadata={"Software": None})
    # Type 42 fonts keep the text selectable, and most venues ask for them.
    with matplotlib.rc_context({"pdf.fonttype": 42, "svg.hashsalt": name}):
        figure.savefig(drawing, format=vector, metadata=UNDATED[vector])
    return [
        write_whole(folder / f"{name}.{kind}", drawn.getvalue()) for kind, drawn in (("png", png), (vector, drawing))
    ]


def time_to_accuracy(results: Results, summary: Summary | None = None) -> Figure:
    """Return the figure, for notebooks: accuracy over time (left) and over megabytes sent (right)."""
    summary = summary or summarise(results)
    steps = deciding_steps(results)
    if steps.empty:
        raise ValueError(f"{results.experiment} has no evaluated snapshot to draw")
    steps = with_payload(steps, crossing(results))
    panels = max(PANELS, NAME_HEIGHT * len(summary.algorithms))
    whole = HEADINGS + panels + NUMBERS
    # The warnings at the foot already name lost runs and undelivered models.
    title = answer(replace(summary, lost=(), undelivered=""))
    room = titled_sheet(results, title, whole, list(filter(None, [replicas_in_words(results)])), WIDTH, LETTERS)
    room.figure.set_layout_engine("none")  # names beside lines are placed for the panels as they are
    styles = styles_of(results.algorithms, results.controls)
    bottom, height = NUMBERS / whole, panels / whole
    if results.messages.empty:
        _over_time(room.add_axes((0.075, bottom, 0.77, height)), steps, summary, styles, results)
    else:
        left = room.add_axes((0.075, bottom, 0.4, height))
        right = room.add_axes((0.645, bottom, 0.335, height), sharey=left)
        _over_time(left, steps, summary, styles, results)
        _over_bytes(right, steps, summary, styles)
    return room.figure


def clock(results: Results) -> str:
    """Label an axis of time."""
    live = any(run.engine == "live" for run in results.specs.values())
    return "wall-clock time (s)" if live else "virtual time (s)"


def _curve(axes: Axes, curve: pd.DataFrame, over: str, style: Style) -> None:
    """Draw one algorithm's mean line and min-max band as step functions."""
    at = curve[over].to_numpy(dtype=float)
    low, high = curve["low"].to_numpy(dtype=float), curve["high"].to_numpy(dtype=float)
    mean = curve["mean"].to_numpy(dtype=float)
    axes.fill_between(at, low, high, step="post", color=style.colour, alpha=0.18, linewidth=0)
    axes.step(at, mean, where="post", color=style.colour, linestyle=style.dash, linewidth=1.5)


def _over_time(axes: Axes, steps: pd.DataFrame, summary: Summary, styles: dict[str, Style], results: Results) -> None:
    """Draw the left panel: accuracy over time, the target, when it was reached, and every line's name."""
    horizon = summary.horizon
    ends, curves = {}, []
    for label, runs in steps.groupby("algorithm", sort=False):
        grid = np.unique(np.append(runs["time"].to_numpy(dtype=float), summary.ends.get(str(label), horizon)))
        curve = mean_curve(runs, grid)
        _curve(axes, curve, "time", styles[str(label)])
        if len(curve):
            ends[str(label)] = float(curve["mean"].iloc[-1])
            curves.append((curve["time"].to_numpy(float), curve["mean"].to_numpy(float)))
    _frame(axes, summary)
    score_axis(axes, steps, summary.metric, summary.target)
    axes.set_xlim(0, max(summary.ends.get(one.algorithm, horizon) for one in summary.algorithms))
    axes.set_xlabel(clock(results))
    times = {result.algorithm: result.time.middle for result in summary.ranked if np.isfinite(result.time.middle)}
    if results.horizon.until_target and times:
        # These curves all end at the target, so their names are listed by rank and not by final score.
        ends |= {label: summary.target * (1 - 1e-6 * rank) for rank, label in enumerate(times)}
        if max(times.values()) > LOG_FROM * min(times.values()) > 0:
            axes.set_xlim(left=min(times.values()) / LOG_FROM)
            axes.set_xscale("log")
            axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))
            axes.set_xlabel(f"{clock(results)}, logarithmic")
    axes.set_ylabel(summary.metric.words)
    _heading(axes, "over time" + (": mean and range over seeds" if _seeds(summary) > 1 else ""))
    for one in summary.ranked:
        _marker(axes, one, summary.target, styles[one.algorithm])
    _changes(axes, results.changes)
    behind = {"facecolor": "white", "alpha": 0.7, "pad": 0.5, "linewidth": 0}
    write_along(
        axes, f"target {summary.goal}", summary.target, curves, [one.time.middle for one in summary.algorithms],
        above=summary.metric.rises, fontsize=8, color=INK, zorder=5, bbox=behind,
    )  # fmt: skip
    _names(axes, ends, summary, styles)


def _over_bytes(axes: Axes, steps: pd.DataFrame, summary: Summary, styles: dict[str, Style]) -> None:
    """Draw the right panel: accuracy over bytes sent by all nodes. A line ends where its first seed ends."""
    bottom, top = sorted(axes.get_ylim())
    entered, furthest = [], []
    size, unit = unit_of_bytes(steps["sent"].max())
    for label, runs in steps.assign(sent=steps["sent"] / size).groupby("algorithm", sort=False):
        last = float(runs.groupby("seed")["sent"].max().min())
        curve = mean_curve(runs, np.unique(runs["sent"].to_numpy(dtype=float)), over="sent")
        curve = curve[(curve["sent"] <= last) & (curve["sent"] > 0)]
        if curve.empty:
            continue
        style = styles[str(label)]
        _curve(axes, curve, "sent", style)
        axes.plot(last, float(curve["mean"].iloc[-1]), "o", color=style.colour, markersize=4)
        furthest.append(last)
        entered += curve.loc[(curve["high"] >= bottom) & (curve["low"] <= top), "sent"].head(1).tolist()
    _frame(axes, summary)
    if furthest and max(furthest) > LOG_FROM * min(furthest):
        axes.set_xscale("log")
        axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))
        axes.set_xlim(left=min(entered, default=min(furthest)) / 1.5)
    else:
        axes.set_xlim(left=0)
    axes.set_xlabel(f"messages of all nodes ({unit})")
    _heading(axes, "over what was sent, in the same colours")


def _seeds(summary: Summary) -> int:
    return max(one.seeds for one in summary.algorithms)


def _heading(axes: Axes, words: str) -> None:
    axes.set_title(words, loc="left", fontsize=9.5, color=INK, pad=8)


def _frame(axes: Axes, summary: Summary) -> None:
    """Draw axes, grid and the target line, the same in both panels."""
    axes.axhline(summary.target, color=INK, linestyle=(0, (4, 3)), linewidth=0.9, zorder=1.5)
    axes.grid(axis="y", color="#e6e6e6", linewidth=0.7)
    plain(axes)
    axes.xaxis.label.set_fontsize(9.5)
    axes.yaxis.label.set_fontsize(9.5)


def _marker(axes: Axes, one: AlgorithmSummary, target: float, style: Style) -> None:
    """Draw a ring on the target line at the median time, with whiskers for the interval over seeds."""
    if np.isinf(one.time.middle):
        return
    colour, middle, limit = style.colour, one.time.middle, axes.get_xlim()[1]
    reach = [one.time.low, min(one.time.high, one.limit, limit)]
    axes.plot(reach, [target, target], color=colour, linewidth=3, solid_capstyle="butt", zorder=3)
    ring: dict[str, Any] = {
        "markersize": 7,
        "markerfacecolor": "white",
        "markeredgecolor": colour,
        "markeredgewidth": 1.8,
    }
    axes.plot(middle, target, "o", zorder=4, clip_on=False, **ring)
    bottom = axes.get_ylim()[0]
    axes.vlines(middle, bottom, target, color=colour, linewidth=0.8, linestyle=(0, (1, 2)), zorder=1.4)
    axes.set_ylim(bottom=bottom)


def _changes(axes: Axes, changes: pd.DataFrame) -> None:
    """Draw a tick at the top for every moment after the start at which a link changed in any run."""
    times = np.unique(changes["time"].round(1))
    times = times[times > 0]
    if len(times):
        above = axes.get_xaxis_transform()
        axes.vlines(times, 0.97, 1.0, transform=above, color=GREY, linewidth=1.0)
        place: dict[str, Any] = {"textcoords": "offset points", "xycoords": "axes fraction", "ha": "right"}
        axes.annotate("| links change", (1.0, 1.0), (0, 3), fontsize=7.5, color=GREY, **place)


def _names(axes: Axes, ends: dict[str, float], summary: Summary, styles: dict[str, Style]) -> None:
    """Write every line's name and time beside its end, spread out where lines end close together."""
    axes.set_ylim(axes.get_ylim())  # fixes the limits, which the positions below depend on
    to_axes = axes.transScale + axes.transLimits
    scores, low, high = ends, *axes.get_ylim()
    ends = {label: float(to_axes.transform((0, min(max(end, low), high)))[1]) for label, end in ends.items()}
    lines = {one.algorithm: seconds(one.time.middle, one.limit) for one in summary.algorithms}
    panel, dpi = axes.get_window_extent(), axes.figure.dpi
    heights = spaced(ends, max(0.115, NAME_HEIGHT * dpi / panel.height))
    # Where colours are used twice, a piece of each line stands before its name.
    piece = 0.05 if len({styles[label].dash for label in heights}) > 1 else 0.0
    room = ROOM - piece * panel.width / dpi
    texts = []
    for label, height in heights.items():
        when = f"{summary.short_goal}: {lines[label]}"
        if label not in (result.algorithm for result in summary.ranked):
            when = "control, not ranked"
        if not low <= scores[label] <= high:
            when = f"outside, ends at {summary.metric.shown(scores[label], 0)}"
        place: dict[str, Any] = {"transform": axes.transAxes, "color": styles[label].colour, "clip_on": False}
        axes.plot([1.005, 1.03], [ends[label], height], linewidth=0.8, **place)
        if piece:
            axes.plot([1.03, 1.03 + piece], [height, height], styles[label].dash, linewidth=1.5, **place)
        beside = 1.04 + piece
        texts.append(axes.text(beside, height + 0.004, label, va="bottom", fontsize=9.5, fontweight="bold", **place))
        texts.append(axes.text(beside, height - 0.004, when, va="top", fontsize=8, **place))
    for text in texts:
        width = text.get_window_extent().width / dpi
        text.set_fontsize(float(text.get_fontsize()) * room / max(width, room))


def spaced(wanted: dict[str, float], gap: float) -> dict[str, float]:
    """Return heights within 0 to 1, at least `gap` apart, in the order of `wanted` and close to it.

    Labels that would collide form a block, centred on the mean of their wanted heights.
    """
    blocks: list[list[str]] = []
    gap = min(gap, 1 / max(1, len(wanted) - 1))

    def centre(block: list[str]) -> float:
        half = gap * (len(block) - 1) / 2
        return min(max(sum(wanted[label] for label in block) / len(block), half), 1 - half)

    for label in sorted(wanted, key=lambda name: (wanted[name], name)):
        blocks.append([label])
        while len(blocks) > 1:
            below, above = blocks[-2:]
            if centre(above) - centre(below) >= gap * (len(below) + len(above)) / 2 - EXACT:
                break
            blocks[-2:] = [below + above]
    return {
        label: centre(block) + gap * (place - (len(block) - 1) / 2)
        for block in blocks
        for place, label in enumerate(block)
    }
