"""Plot of the target metric against energy consumption."""

from __future__ import annotations

import math
from pathlib import Path

from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.comparison import save
from testbed.analysis.figures.metric_axis import score_axis
from testbed.analysis.figures.metric_vs_time import curves, mark_curves, score_lines, score_marks, target_mark
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Room, Sheet
from testbed.analysis.figures.screen_layout import titled_sheet
from testbed.analysis.figures.styles import get_styles
from testbed.analysis.measures.curves import deciding_steps
from testbed.analysis.measures.energy import with_energy
from testbed.analysis.measures.summary import Summary, summarise
from testbed.analysis.text.energy import power_in_words
from testbed.analysis.text.headline import energy_unit, joules, least_energy
from testbed.record.results import Results

NAME = "energy_to_accuracy"


def draw_energy(results: Results, folder: Path, summary: Summary | None = None) -> list[Path]:
    """Write the screen figure to `folder` as PNG and PDF and return their paths.

    Without a power model, remove any stale files instead.
    """
    if not results.power or results.metrics.empty:
        for suffix in ("png", "pdf"):
            (folder / f"{NAME}.{suffix}").unlink(missing_ok=True)
        return []
    summary = summary or summarise(results)
    fig = titled_sheet(results, _format_title(summary), 2.7, [power_in_words(results)])
    _draw_panel(fig, results, summary)
    return save(fig.figure, folder, NAME)


def energy_to_accuracy(results: Results, width: float = PAGE) -> Sheet | None:
    """Plot the mean and range of the score against energy, marking the median energy to target.

    Each line ends with its shortest run. Return None without a power model.
    """
    if not results.power or results.metrics.empty:
        return None
    summary = summarise(results)
    fig = paper.sheet(results, _format_title(summary), 2.5, width, [power_in_words(results)])
    _draw_panel(fig, results, summary)
    return fig


def _format_title(summary: Summary) -> str:
    return least_energy(summary.with_display_names()).removesuffix(".") or f"No algorithm reaches {summary.goal}"


def _draw_panel(fig: Room, results: Results, summary: Summary) -> None:
    steps = with_energy(deciding_steps(results), results)
    size, unit = energy_unit(float(steps["energy"].max()))
    styles = get_styles(results)
    (axes,) = paper.panels(fig, 1, 1)
    curves(axes, steps.assign(energy=steps["energy"] / size), "energy", styles)
    score_lines(axes, summary.target)
    score_axis(axes, steps, summary.metric, summary.target)
    mark_curves(axes, styles)
    axes.set_xlabel(f"total device energy ({unit})", fontsize=LABEL)
    axes.set_ylabel(summary.metric.words, fontsize=LABEL)
    medians = {result.algorithm: result.energy.to_target.middle for result in summary.algorithms if result.energy}
    handles = score_marks(styles)
    for handle, (label, style) in zip(handles, styles.items(), strict=True):
        if math.isfinite(energy := medians.get(label, math.inf)):
            axes.plot(energy / size, summary.target, "o", ms=5, mfc="white", mec=style.colour, mew=1.4, zorder=4)
            handle.set_label(f"{style.name}: {joules(energy)}")
    paper.legend(fig, [*handles, target_mark(summary.short_goal)])
