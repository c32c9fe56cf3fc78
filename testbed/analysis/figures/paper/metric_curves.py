"""Plots of the further metrics against time, with a panel for each configuration of a sweep."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter, PercentFormatter

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.comparison import get_time_label
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.metric_axis import LOG_LOSS_RATIO, get_whole_limits
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, PaperFigure
from testbed.analysis.figures.drawing.styles import Style, get_styles
from testbed.analysis.figures.metric_vs_time import draw_curve, make_handles
from testbed.analysis.figures.sweeps.panels import COLUMNS, MAX_HEIGHT, get_sweep_styles
from testbed.analysis.further_metrics import MetricCurves, list_further_metrics
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.axis_labels import format_axis_value
from testbed.analysis.text.caption import describe_setup
from testbed.analysis.text.formatting import capitalise
from testbed.record.results import Results

Plots = dict[str, Callable[..., PaperFigure | None]]
"""Functions that accept a `width`, by file stem."""


def list_metric_plots(comparison: Comparison) -> Plots:
    """Return the plot of each further metric of an experiment."""
    if comparison.results.done.empty:
        return {}
    metrics = list_further_metrics([({}, comparison.results, comparison.summary)])
    return _name_plots(metrics, comparison, get_styles(comparison.results), {})


def list_sweep_metric_plots(sweep: SweepSummary, results: Sequence[Results]) -> Plots:
    """Return the plot of each further metric of a sweep, given the results of its configurations."""
    configs = [(values, records, summary) for (values, summary), records in zip(sweep.configs, results, strict=True)]
    return _name_plots(
        list_further_metrics(configs), describe_setup(sweep, results), get_sweep_styles(sweep), sweep.axis_links
    )


def _name_plots(
    metrics: Sequence[MetricCurves], setup: Comparison, styles: dict[str, Style], links: Mapping[str, str]
) -> Plots:
    return {
        f"over_time-{item.metric.name}": partial(plot_metric_curves, item, setup, styles, links) for item in metrics
    }


@escape_text
def plot_metric_curves(
    plot: MetricCurves, setup: Comparison, styles: dict[str, Style], links: Mapping[str, str], width: float = PAGE_WIDTH
) -> PaperFigure:
    """Plot a metric against time. A marker at the end of each curve identifies it in greyscale."""
    label = capitalise(plot.metric.label)
    columns = COLUMNS if width == PAGE_WIDTH else 1 + (len(plot.panels) > COLUMNS)
    rows = -(-len(plot.panels) // columns)
    fig = paper.create_figure(setup, f"{label} against time", min(0.7 + 1.8 * rows, MAX_HEIGHT), width, plot.notes)
    low, high, is_log = get_whole_limits(plot.curves, plot.metric)
    grid = paper.add_panels(fig, len(plot.panels), columns, sharey=True)
    for axes, (values, curves) in zip(grid, plot.panels, strict=True):
        for curve in curves:
            draw_curve(axes, curve, styles[curve.label])
            axes.plot(curve.x[-1], curve.median[-1], **styles[curve.label].line)
        lines = [format_axis_value(axis, value, links.get(axis, "")) for axis, value in values.items()]
        paper.set_title(axes, "\n".join(lines))
        axes.set_xlim(left=0)
        axes.tick_params(labelbottom=True)  # each panel has its own time axis
        axes.grid(axis="y", color="#e6e6e6", linewidth=0.6)
    y_axis = grid[0].yaxis
    if is_log:
        grid[0].set_yscale("log")
        y_axis.set_major_locator(LogLocator(subs=(1,) if high > LOG_LOSS_RATIO * low else (1, 2, 5)))
        y_axis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))
        y_axis.set_minor_formatter(NullFormatter())
    elif plot.metric.is_percentage:
        y_axis.set_major_formatter(PercentFormatter(1.0))
    grid[0].set_ylim(low, high)
    fig.supxlabel(get_time_label(setup.results), fontsize=LABEL_SIZE)
    fig.supylabel(label, fontsize=LABEL_SIZE)
    drawn = {curve.label for curve in plot.curves}
    paper.add_legend(fig, make_handles({name: style for name, style in styles.items() if name in drawn}))
    return fig
