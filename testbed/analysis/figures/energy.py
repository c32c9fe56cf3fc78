"""Plot of the target metric against energy consumption."""

import math
from pathlib import Path

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.metric_axis import set_score_axis
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, FigureLike, PaperFigure
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import get_styles
from testbed.analysis.figures.drawing.target_markers import describe_curves, mark_outcomes
from testbed.analysis.figures.metric_vs_time import draw_curves, draw_target, make_curve_handles, make_target_handles
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import choose_energy_unit, format_joules
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.headline import format_energy_headline
from testbed.record.results import Results

FILE_STEM = "energy_to_accuracy"


def save_energy_figure(results: Results | Comparison, out_dir: Path) -> list[Path]:
    """Write the screen figure to `out_dir` as PNG and PDF and return their paths; none without a power model."""
    comparison = Comparison.of(results)
    results = comparison.results
    if not results.power or results.metrics.empty:
        return []
    notes = _list_notes(comparison.summary)
    fig = create_screen_figure(comparison, _format_title(comparison.summary), 2.7, notes)
    _draw_panel(fig, comparison)
    return save_figure(fig.figure, out_dir, FILE_STEM)


def plot_energy_to_accuracy(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot the median and range of the score against energy, marking the median energy to target.

    Return None if no power model is configured.
    """
    comparison = Comparison.of(results)
    results = comparison.results
    if not results.power or results.metrics.empty:
        return None
    notes = _list_notes(comparison.summary)
    fig = paper.create_figure(comparison, _format_title(comparison.summary), 2.5, width, notes)
    _draw_panel(fig, comparison)
    return fig


def _list_notes(summary: Summary) -> list[str]:
    return [f"The curves show {summary.metric.label} against the energy used", *describe_curves(summary)]


def _format_title(summary: Summary) -> str:
    if not summary.has_target:
        return f"{capitalise(summary.metric.label)} against energy, in runs of {summary.budget}"
    headline = format_energy_headline(summary.with_display_names())
    return headline.removesuffix(".") or f"No algorithm reaches {summary.goal}{summary.sustain_clause}"


def _draw_panel(fig: FigureLike, comparison: Comparison) -> None:
    summary, steps = comparison.summary, comparison.get_steps("energy")
    size, unit = choose_energy_unit(float(steps["energy"].max()))
    styles = get_styles(comparison.results)
    (axes,) = paper.add_panels(fig, 1, 1)
    draw_curves(axes, comparison.get_curves("energy"), styles, size)
    draw_target(axes, summary.target)
    set_score_axis(axes, steps, summary.metric, summary.target)
    mark_outcomes(axes, comparison.get_curves("energy"), styles, summary, size)
    axes.set_xlabel(f"Total device energy ({unit})", fontsize=LABEL_SIZE)
    axes.set_ylabel(capitalise(summary.metric.label), fontsize=LABEL_SIZE)
    medians = {result.algorithm: result.energy.to_target.value for result in summary.algorithms if result.energy}
    handles = make_curve_handles(comparison)
    for label, handle in handles.items():
        if math.isfinite(energy := medians.get(label, math.inf)):
            handle.set_label(f"{styles[label].name}: {format_joules(energy)}")
    paper.add_legend(fig, [*handles.values(), *make_target_handles(summary)])
