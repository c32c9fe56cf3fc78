"""The main figure: the network, the learning curves, and each algorithm's time to target and bottleneck.

Figures avoid pyplot, so they leave no global state in notebooks. Output files omit dates and version numbers and are
reproducible byte for byte.
"""

import math
from io import BytesIO
from pathlib import Path
from typing import Any

import matplotlib
import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter

from testbed.analysis.comparison import Comparison, Curve
from testbed.analysis.figures.drawing.fonts import (
    escape_text,
    omit_layout_tables,
    register_fallback_fonts,
    sanitise_figure,
)
from testbed.analysis.figures.drawing.layout import freeze_layout
from testbed.analysis.figures.drawing.line_labels import label_hline
from testbed.analysis.figures.drawing.metric_axis import (
    choose_level,
    describe_off_scale,
    find_first_outage,
    set_score_axis,
)
from testbed.analysis.figures.drawing.paper_layout import PaperFigure, set_caption
from testbed.analysis.figures.drawing.png import render_png
from testbed.analysis.figures.drawing.point_labels import HALO
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import BLACK, GREY, LOG_SCALE_RATIO, RED, Style, get_styles, style_axes
from testbed.analysis.figures.drawing.target_markers import mark_crossings
from testbed.analysis.figures.network_panel import draw_network
from testbed.analysis.figures.outages import draw_downtime, mark_stalls
from testbed.analysis.figures.ranking_panel import draw_ranking, list_rows, measure_names, shows_times
from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.caption import count_seeds, name_common_task
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.headline import format_title
from testbed.analysis.text.scores import describe_held_winner, name_scored_model
from testbed.network.scaling import scale_network
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.system.atomic_write import write_atomically

WIDTH = 12.0
"""Figure width in inches."""
PANEL_HEIGHT = 3.0
"""Minimum panel height in inches. Panels grow to fit a row for each algorithm."""
TOP_MARGIN, BOTTOM_MARGIN = 0.36, 0.56
"""Margins above and below the panels in inches."""
FONT_SCALE = 1.35
"""Font size of the title and the footnote relative to narrower figures."""
LABEL_WIDTH = 1.7
"""Width in inches at which an algorithm's name is elided."""
LABEL_HEIGHT = 0.48
"""Height in inches of an algorithm's row, which has the seeds, a bar and a note."""
MAX_DETAILED = 14
"""Maximum number of algorithms that all have a note and a coloured curve."""
NUM_HIGHLIGHTED = 5
"""Number of leading algorithms that have a coloured curve if there are more than `MAX_DETAILED`."""
MAX_SPARSE_POINTS = 12
"""Number of evaluations per run up to which the score axis includes all of them."""
MAX_LABEL_CHARS = 40
"""Length up to which the label of the score axis includes the model and the data."""
PREVIEW_TITLE = "Preview (simulated, one seed): not the result of the experiment"
"""Title of the simulated curves of one seed, which are drawn before the other runs have finished."""


def save_comparison(results: Results | Comparison, out_dir: Path) -> list[Path]:
    """Write `time_to_accuracy.png`, `.pdf` and the caption `.txt` to `out_dir`, and return the images' paths.

    Raises:
        ValueError: If no model was evaluated or the runs cannot be summarised.
    """
    return save_figure(plot_time_to_accuracy(results), out_dir, "time_to_accuracy")


register_fallback_fonts()  # must run before any text is created

REPRODUCIBLE_METADATA = {
    "pdf": {"CreationDate": None, "Creator": None, "Producer": None},
    "svg": {"Date": None, "Creator": None},
}
"""Metadata overrides that make output files reproducible."""


def save_figure(figure: Figure, out_dir: Path, name: str, vector: str = "pdf") -> list[Path]:
    """Save a figure as PNG and as PDF or SVG, creating `out_dir` if necessary. Return both paths.

    A caption is written to a `.txt` file of the same name.
    """
    sanitise_figure(figure)
    freeze_layout(figure)
    png = render_png(figure, dpi=200)
    vector_data = BytesIO()
    # Type 42 fonts keep the text selectable, and most venues require them.
    with matplotlib.rc_context({"pdf.fonttype": 42, "svg.hashsalt": name}), omit_layout_tables():
        figure.savefig(vector_data, format=vector, metadata=REPRODUCIBLE_METADATA[vector])
    if isinstance(figure, PaperFigure):
        write_atomically(out_dir / f"{name}.txt", f"{figure.caption}\n")
    files = {"png": png, vector: vector_data.getvalue()}
    return [write_atomically(out_dir / f"{name}.{suffix}", data) for suffix, data in files.items()]


@escape_text
def plot_time_to_accuracy(results: Results | Comparison, *, preview: bool = False) -> Figure:
    """Plot the network, the target metric against time, and the time to target. The figure has a `caption`
    and a `setup`.

    With `preview`, the figure has only the curves, marked as a preview.
    """
    comparison = Comparison.of(results)
    results, summary = comparison.results, comparison.summary
    if comparison.steps.empty:
        raise ValueError(f"cannot plot {results.experiment}: no evaluated snapshot")
    if preview:
        return _plot_preview(comparison)
    styles, rows = get_styles(results), list_rows(comparison, MAX_DETAILED)
    slowest = summary.ranked[-1].algorithm if summary.ranked else ""
    height = max(PANEL_HEIGHT, LABEL_HEIGHT * sum(row.height for row in rows))
    total = TOP_MARGIN + height + BOTTOM_MARGIN
    has_seeds = any(result.num_seeds > 1 for result in summary.algorithms)
    statistic = "median" if shows_times(summary) else "mean"
    culprit = _find_culprit(comparison, slowest)
    red = f"Red marks the bottleneck of {styles[slowest].name}" if culprit else ""
    sentences = [_describe_lines(comparison, statistic), red, _describe_early_target(comparison)]
    footnote = ". ".join(filter(None, sentences))
    title = format_title(summary)
    fig = create_screen_figure(comparison, title, total, (), WIDTH, FONT_SCALE, footnote=footnote)
    fig.figure.set_layout_engine("none")  # labels are placed for fixed panel sizes

    def add_panel(left: float, right: float, size: float = height) -> Axes:
        return fig.add_axes((left / WIDTH, 1 - (TOP_MARGIN + size) / total, (right - left) / WIDTH, size / total))

    names = measure_names(rows, styles, LABEL_WIDTH)
    divider = 7.85 - names / 2
    network_axes = add_panel(0.15, 3.05, min(height, 1.2 * PANEL_HEIGHT) - 0.05)
    curve_axes, ranking_axes = (
        add_panel(3.9, divider, min(height, 2 * PANEL_HEIGHT)),
        add_panel(divider + names + 0.58, WIDTH - 0.1),
    )
    run = next(iter(results.specs.values()))
    network = run.network if run.workload.scale == 1 else scale_network(run.network, 1 / run.workload.scale)
    changes = "links change over time" if run.events else ""
    unit = draw_network(network_axes, network, culprit, changes, run.compute, comparison.ignored_settings)
    faint = [result.algorithm for result in summary.ranked[NUM_HIGHLIGHTED:-1]] if len(rows) > MAX_DETAILED else []
    _draw_time(curve_axes, comparison, styles, faint)
    _name_task(curve_axes, results)
    _set_title(network_axes, f"Network ({unit})" if unit else "Network")
    _set_title(curve_axes, "Convergence")
    _set_title(ranking_axes, draw_ranking(ranking_axes, rows, summary, styles, LABEL_WIDTH))
    for axes in (curve_axes, ranking_axes):
        style_axes(axes)
        axes.tick_params(labelsize=9.5)
    ranked = "the time to target" if statistic == "median" else "the final score"
    notes = [f"The panels show the network, {summary.metric.label} against time, and {ranked}"]
    if has_seeds:
        notes.append(f"lines and bands show the median and range over seeds, bars the {statistic} and dots the seeds")
    if unit and any(link.forward.rate != link.backward.rate for link in network.links):
        notes.append("each bandwidth is next to the sending site")
    if culprit:
        notes.append(f"red marks the bottleneck of {styles[slowest].name}")
    if faint:
        notes.append(f"grey lines are the other {len(faint)} algorithms")
    if summary.stalls:
        notes.append("crosses mark stalled runs")
    if _has_missed_seeds(summary):
        notes.append("hollow arrowheads mark seeds that miss the target")
    notes.append(describe_off_scale(comparison.steps, curve_axes.get_ylim(), summary.metric, summary.display_names))
    if early_target := _describe_early_target(comparison):
        notes.append(f"note that {early_target}")
    assert isinstance(fig.figure, PaperFigure)
    set_caption(fig.figure, title, notes)
    return fig.figure


@escape_text
def plot_plain_curves(comparison: Comparison) -> Figure:
    """Plot only each run's score against time. This replaces the main figure if that cannot be drawn."""
    summary = comparison.summary
    styles = get_styles(comparison.results)
    figure = PaperFigure(figsize=(8, 4.5), layout="constrained")
    figure.caption = f"{capitalise(summary.metric.label)} of each run against time."
    axes = figure.add_subplot(xlabel=get_time_label(comparison.results), ylabel=capitalise(summary.metric.label))
    lines = {}
    for label, runs in comparison.steps.groupby("algorithm"):
        style = styles[str(label)]
        for _, run in runs.groupby("seed"):
            (lines[style.name],) = axes.step(run["time"], run["score"], ".-", where="post", color=style.colour)
    if summary.has_target:
        figure.caption += " The dashed line is the target."
        axes.axhline(summary.target, color=BLACK, linestyle="--", linewidth=0.9)
    axes.legend(lines.values(), lines.keys())
    return figure


def _describe_lines(comparison: Comparison, statistic: str) -> str:
    """Say in one sentence what the lines and the bars show. `statistic` is that of the bars."""
    summary = comparison.summary
    seeds = count_seeds([comparison])
    if any(ENGINES[run.engine].simulated for run in comparison.results.specs.values()):
        seeds = f"{seeds} (simulated)"
    if all(row.num_seeds == 1 for row in summary.algorithms):
        text = f"Lines and bars show {seeds}"
    elif statistic == "median":
        text = f"Lines and bars show the median of {seeds}"
    else:
        text = f"Lines show the median and bars the mean of {seeds}"
    if model := name_scored_model(summary):
        text += f" for {model}"
    return "; ".join(filter(None, [text, describe_held_winner(summary)]))


def _has_missed_seeds(summary: Summary) -> bool:
    return shows_times(summary) and any(row.num_reached < row.num_seeds > 1 for row in summary.ranked)


def _name_task(axes: Axes, results: Results) -> None:
    """Add the model and the data to the label of the score axis, if they fit."""
    workloads = [run.workload for run in results.specs.values() if not run.algorithm.programs]
    task = name_common_task(workloads, with_partition=False)
    label = f"{axes.get_ylabel()} ({task})"
    if task and len(label) <= MAX_LABEL_CHARS:
        axes.set_ylabel(label, fontsize=10.5)


def _describe_early_target(comparison: Comparison) -> str:
    """Say if a winner has no evaluation before the target, so that its curve never crosses it; otherwise ""."""
    steps = comparison.steps
    for row in comparison.summary.winners:
        starts = steps[steps["algorithm"] == row.algorithm].groupby("seed")["time"].min()
        if row.time.value > 0 and starts.to_dict() == row.times:
            name = comparison.summary.get_name(row.algorithm)
            return f"{name} meets the target at its first evaluation, and may have reached it earlier"
    return ""


def _plot_preview(comparison: Comparison) -> Figure:
    """Plot the curves without a ranking. The watermark keeps a cropped copy recognisable as a preview."""
    run = next(iter(comparison.results.specs.values()))
    title = PREVIEW_TITLE
    if not ENGINES[run.engine].simulated:
        title = "Preview (one seed): not the result of the experiment"
    if configuration := run.experiment.partition("/")[2]:
        title += f"\n{configuration}"
    figure = PaperFigure(figsize=(8, 4.5), layout="constrained")
    FigureCanvasAgg(figure)  # measures the target's label
    figure.caption = f"{capitalise(comparison.summary.metric.label)} of one seed against time."
    axes = figure.add_subplot()
    axes.set_title(title, pad=18)  # above the key of link changes
    styles = get_styles(comparison.results)
    _draw_time(axes, comparison, styles, faint=[])
    drawn = [styles[label] for label in sorted(set(comparison.steps["algorithm"]))]
    sizes: dict[str, Any] = {"linewidth": 1.6, "markersize": 6}
    handles = [Line2D([], [], **(style.line | sizes)) for style in drawn]
    axes.legend(handles, [style.name for style in drawn], ncols=math.ceil(len(drawn) / MAX_DETAILED))
    summary = comparison.summary
    if note := describe_off_scale(comparison.steps, axes.get_ylim(), summary.metric, summary.display_names):
        figure.supxlabel(note, fontsize=9, wrap=True)
    style_axes(axes)
    watermark: dict[str, Any] = {"size": 30, "weight": "bold", "color": RED, "alpha": 0.2, "rotation": 25}
    axes.text(0.5, 0.5, "PREVIEW", transform=axes.transAxes, ha="center", va="center", zorder=6, **watermark)
    return figure


def _find_culprit(comparison: Comparison, label: str) -> str:
    """Return the port or the host that limits an algorithm, or "" if no single one does."""
    item = comparison.bottlenecks.get(label)
    return item.subject if item and item.is_dominant and item.cause in ("bandwidth", "straggler") else ""


def get_time_label(results: Results) -> str:
    """Return the label of the time axis."""
    real_time = any(ENGINES[run.engine].real_time for run in results.specs.values())
    return "Wall-clock time (s)" if real_time else "Training time (s)"


def _draw_curve(axes: Axes, curve: Curve, style: Style, has_band: bool) -> None:
    """Draw an algorithm's median and range as step functions."""
    if has_band:
        axes.fill_between(curve.x, curve.low, curve.high, step="post", color=style.colour, alpha=0.14, linewidth=0)
    axes.step(curve.x, curve.median, where="post", color=style.colour, linestyle=style.dash, linewidth=1.6)


def _draw_time(axes: Axes, comparison: Comparison, styles: dict[str, Style], faint: list[str]) -> None:
    """Draw the score against time. The axis ends with the last ranked run or reference. `faint` curves are grey."""
    results, summary, steps = comparison.results, comparison.summary, comparison.get_steps("time")
    curves = comparison.get_curves("time")
    end = max(summary.end_times.get(row.algorithm, summary.horizon) for row in summary.ranked or summary.algorithms)
    end = end or summary.horizon
    references = [row.algorithm for row in summary.algorithms if row.pools_data and not row.incidents.worker_failures]
    reference_end = max((summary.end_times.get(label, 0.0) for label in references), default=0.0)
    end = max(end, min(reference_end, LOG_SCALE_RATIO * end))  # with many workers, it would dwarf the other curves
    times = [row.time.value for row in (*summary.ranked, *summary.winning_rows)]
    first = min((time for time in times if time > 0), default=math.inf)
    axes.set_xlim(0, end)
    axes.set_xlabel(get_time_label(results), fontsize=10.5)
    if end > LOG_SCALE_RATIO * first:
        earliest = float(steps["time"][steps["time"] > 0].min())
        axes.set_xlim(left=min(first / 2, max(earliest, first / LOG_SCALE_RATIO)))
        axes.set_xscale("log")
        _set_log_ticks(axes)
        axes.set_xlabel(get_time_label(results).replace("(s)", "(s, log scale)"))
    axes.set_ylabel(capitalise(summary.metric.label), fontsize=10.5)
    if summary.has_target:
        axes.axhline(summary.target, color=BLACK, linestyle=(0, (4, 3)), linewidth=0.9, zorder=1.5)
    axes.grid(axis="y", color="#e6e6e6", linewidth=0.7)
    for curve in curves:  # these also determine the limits of a logarithmic score axis
        axes.update_datalim(np.column_stack([curve.x, curve.median]))
    set_score_axis(axes, steps, summary.metric, summary.target, find_first_outage(results))
    axes.autoscale_view(scalex=False)
    low, high = axes.get_ylim()
    focus = choose_level(steps, summary.metric, summary.target)
    if summary.metric.is_fraction:  # show the curves from three times the final error
        level = min(focus, float(steps["score"].max()))
        low = min(low, max(3 * level - 2, level / 2))
        lowest = min(focus, float(steps["score"].min()))
        bottom = max(min(low, 0.0), lowest - 0.1 * (high - lowest))
        is_sparse = steps.groupby(["algorithm", "seed"]).size().max() <= MAX_SPARSE_POINTS
        if is_sparse or low < bottom:
            low = bottom
    axes.set_ylim(low, max(high, focus + 0.08 * (high - low)))  # leave room for the target's label
    for curve in curves:
        if curve.label in faint:
            axes.step(curve.x, curve.median, where="post", color="#CCCCCC", linewidth=0.7, zorder=1.6)
        else:
            _draw_curve(axes, curve, styles[curve.label], len(curves) - len(faint) <= MAX_DETAILED // 2)
    draw_downtime(axes, results)
    mark_stalls(axes, steps, summary, styles)
    _mark_link_changes(axes, results.changes, focus)
    if not summary.has_target:
        return
    coloured = [curve for curve in curves if curve.label not in faint]
    crossings = mark_crossings(axes, coloured, styles, summary.target, size=8.5)
    label_hline(
        axes, f"target {summary.short_goal}", summary.target, [(curve.x, curve.median) for curve in curves],
        crossings, above=summary.metric.higher_is_better, fontsize=9, color=BLACK, zorder=5, path_effects=HALO,
    )  # fmt: skip


def _set_log_ticks(axes: Axes) -> None:
    """Label the powers of ten on the x-axis and, if it spans less than two decades, their multiples 2 and 5."""
    left, right = axes.get_xlim()
    if right < 100 * left:
        axes.xaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))
    axes.xaxis.set_minor_formatter(NullFormatter())


def _set_title(axes: Axes, title: str) -> None:
    axes.set_title(title, loc="left", y=1, fontsize=11, fontweight="bold", color=BLACK, pad=7)


def _mark_link_changes(axes: Axes, changes: pd.DataFrame, target: float) -> None:
    """Mark the times of link changes in any run, along the edge that is further from the target and its label."""
    times = np.unique(changes["time"].round(1))
    times = times[(times > axes.get_xlim()[0]) & (times <= axes.get_xlim()[1])]
    if len(times):
        is_target_high = target > np.mean(axes.get_ylim())
        low, high = (0.0, 0.03) if is_target_high else (0.97, 1.0)
        axes.vlines(times, low, high, transform=axes.get_xaxis_transform(), color=GREY, linewidth=1.0)
        kwargs: dict[str, Any] = {"textcoords": "offset points", "xycoords": "axes fraction", "ha": "right"}
        axes.annotate("| link change", (1.0, high), (0, 3), fontsize=8.5, color=GREY, **kwargs)
