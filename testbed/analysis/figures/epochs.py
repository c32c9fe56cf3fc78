"""Time per epoch, and epochs to the target: the two factors of the time to the target."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

from matplotlib.axes import Axes

from testbed.analysis.figures.paper_layout import LABEL, PAGE, SMALL, Sheet, panels, sheet
from testbed.analysis.figures.styles import INK, styles_of
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.curves import RUN
from testbed.analysis.measures.epochs import epoch_sizes
from testbed.analysis.measures.milestones import milestones
from testbed.analysis.measures.summary import AlgorithmSummary, Summary, spread, summarise
from testbed.analysis.text.explanation import without_messages
from testbed.analysis.text.headline import three_digits
from testbed.record.results import Results


def epochs(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw both for each algorithm, in the order in which they reach the target; None where the size of the data is not
    recorded.
    """
    if results.done.empty:
        return None
    summary = summarise(results)
    shown = [one for one in summary.ranked if one.epoch]
    if not shown:
        return None
    seeds = max(one.seeds for one in shown)
    notes = ["Their product is the time to the target, as far as the pace is even"]
    notes += [f"A dot is a seed, the bar their median, the line {interval_name(seeds)}"] if seeds > 1 else []
    across = 2 if width == PAGE else 1
    height = 0.5 + 0.18 * len(shown)
    samples = milestones(without_messages(results)).set_index(RUN)["samples"]
    by_run = (samples / epoch_sizes(results)).to_dict()
    needed = [{seed: float(by_run[one.algorithm, seed]) for seed in one.epochs} for one in shown]
    room = sheet(results, _finding(summary, shown, needed), height if across == 2 else 2 * height, width, notes)
    both = panels(room, 2, across)
    _rows(both[0], shown, [one.epochs for one in shown], results)
    _rows(both[1], shown, needed, results)
    both[0].set_xlabel("seconds per epoch", fontsize=LABEL)
    both[1].set_xlabel(f"epochs to {summary.goal}", fontsize=LABEL)
    for axes in both:
        axes.tick_params(labelbottom=True)
    return room


def _finding(summary: Summary, shown: Sequence[AlgorithmSummary], needed: Sequence[Mapping[int, float]]) -> str:
    """Name the algorithm with the quickest epochs, and the one that needs the fewest; medians over seeds."""
    paces = {one.algorithm: spread([*one.epochs.values()]).middle for one in shown}
    counts = {one.algorithm: spread([*own.values()]).middle for one, own in zip(shown, needed, strict=True)}
    quickest, fewest = min(paces, key=paces.__getitem__), min(counts, key=counts.__getitem__)
    first = f"{quickest} has the quickest epochs ({three_digits(paces[quickest])} s)"
    if math.isinf(counts[fewest]):
        return f"{first}, and no algorithm reaches {summary.goal}"
    who = "it" if fewest == quickest else fewest
    return f"{first}, and {who} needs the fewest for {summary.goal} ({three_digits(counts[fewest])})"


def _rows(axes: Axes, shown: list[AlgorithmSummary], values: Sequence[Mapping[int, float]], results: Results) -> None:
    """Draw a row for each algorithm, with its median in numbers; those that never get there have a dash."""
    styles, most = styles_of(results.algorithms, results.controls), 0.0
    for row, (one, by_seed) in enumerate(zip(shown, values, strict=True)):
        look: dict[str, Any] = {"color": styles[one.algorithm].colour, "clip_on": False}
        finite = [value for value in by_seed.values() if math.isfinite(value)]
        found = spread([*by_seed.values()])
        if finite:  # a line without points would take room at the figure's corner
            axes.plot(finite, [row] * len(finite), "o", markersize=3.5, markeredgewidth=0, alpha=0.7, **look)
        most = max([most, *finite])
        if math.isfinite(found.middle) and len(by_seed) > 1:
            axes.plot([found.low, min(found.high, max(finite))], [row, row], linewidth=1.2, **look)
            axes.plot([found.middle] * 2, [row - 0.3, row + 0.3], color=INK, linewidth=1.4)
        words = three_digits(found.middle) if math.isfinite(found.middle) else "-"
        axes.text(1.02, row, words, transform=axes.get_yaxis_transform(), va="center", fontsize=SMALL)
    axes.set_xlim(0, 1.06 * most or 1)
    axes.set_ylim(len(shown) - 0.5, -0.5)
    axes.set_yticks(range(len(shown)), [one.algorithm for one in shown])
    axes.grid(axis="x", color="#e6e6e6", linewidth=0.6)
