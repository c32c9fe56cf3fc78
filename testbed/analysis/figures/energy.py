"""Score over the energy that the devices have used."""

from __future__ import annotations

import math
from pathlib import Path

from matplotlib.axes import Axes

from testbed.analysis.figures.comparison import save
from testbed.analysis.figures.metric_axis import score_axis
from testbed.analysis.figures.metric_vs_time import curves, mark_curves, score_lines, score_marks, target_mark
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Room, Sheet, legend, panels, sheet
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import Style, styles_of
from testbed.analysis.measures.curves import deciding_steps
from testbed.analysis.measures.energy import with_energy
from testbed.analysis.measures.summary import Summary, summarise
from testbed.analysis.text.energy import power_in_words
from testbed.analysis.text.headline import energy_unit, joules, least_energy
from testbed.record.results import Results

NAME = "energy_to_accuracy"


def draw_energy(results: Results, folder: Path, summary: Summary | None = None) -> list[Path]:
    """Write the figure for a screen as PNG and PDF into `folder` and return both.

    Where it is not known what devices use there is none, and an earlier one is removed.
    """
    if not results.power or results.metrics.empty:
        for kind in ("png", "pdf"):
            (folder / f"{NAME}.{kind}").unlink(missing_ok=True)
        return []
    summary = summary or summarise(results)
    room = titled_sheet(results, _finding(summary), 2.7, [power_in_words(results)])
    _score_over_energy(room, results, summary)
    return save(room.figure, folder, NAME)


def energy_to_accuracy(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw the score over joules, mean and range over seeds, with a ring where the median run reaches the target.

    None where it is not known what devices use. A line ends where the first of its seeds does.
    """
    if not results.power or results.metrics.empty:
        return None
    summary = summarise(results)
    room = sheet(results, _finding(summary), 2.5, width, [power_in_words(results)])
    _score_over_energy(room, results, summary)
    return room


def _finding(summary: Summary) -> str:
    return least_energy(summary).removesuffix(".") or f"Energy: no algorithm reaches {summary.goal}"


def _score_over_energy(room: Room, results: Results, summary: Summary) -> None:
    steps = with_energy(deciding_steps(results), results)
    size, unit = energy_unit(float(steps["energy"].max()))
    styles = styles_of(results.algorithms, results.controls)
    (axes,) = panels(room, 1, 1)
    curves(axes, steps.assign(energy=steps["energy"] / size), "energy", styles)
    score_lines(axes, summary.target)
    score_axis(axes, steps, summary.metric, summary.target)
    mark_curves(axes, styles)
    axes.set_xlabel(f"energy that the devices have used ({unit})", fontsize=LABEL)
    axes.set_ylabel(summary.metric.words, fontsize=LABEL)
    amounts = {one.algorithm: one.energy.to_target.middle for one in summary.algorithms if one.energy}
    reached = {label: amount for label, amount in amounts.items() if math.isfinite(amount)}
    _rings(axes, {label: amount / size for label, amount in reached.items()}, summary.target, styles)
    names = {label: f"{label}: {joules(reached[label])}" if label in reached else label for label in styles}
    marks = score_marks({names[label]: style for label, style in styles.items()})
    legend(room, [*marks, target_mark(summary.short_goal)])


def _rings(axes: Axes, amounts: dict[str, float], target: float, styles: dict[str, Style]) -> None:
    """Draw a ring on the target line at each median energy."""
    for label, amount in amounts.items():
        axes.plot(
            amount, target, "o", zorder=4, markersize=5,
            markerfacecolor="white", markeredgecolor=styles[label].colour, markeredgewidth=1.4,
        )  # fmt: skip
