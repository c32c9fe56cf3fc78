"""Plot of the target metric against rounds and samples, which are independent of network speed."""

from testbed.analysis.algorithm_names import get_display_names
from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.metric_axis import describe_off_scale, set_score_axis
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, PaperFigure
from testbed.analysis.figures.drawing.styles import get_styles
from testbed.analysis.figures.drawing.target_markers import describe_curves, mark_outcomes
from testbed.analysis.figures.metric_vs_time import draw_curves, draw_target, make_curve_handles, make_target_handles
from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.formatting import capitalise
from testbed.record.results import Results

X_LABELS = {"rounds": "Rounds (algorithm-specific)", "samples": "Samples processed by all workers"}


def plot_metric_vs_rounds(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot the median and range of the score against rounds and samples. Return None if no model was evaluated."""
    comparison = Comparison.of(results)
    results = comparison.results
    if results.metrics.empty or (steps := comparison.steps).empty:
        return None
    horizon = results.horizon
    summary = comparison.summary
    metric = summary.metric
    styles = get_styles(results)
    title = _format_title(summary.with_display_names())
    fig = paper.create_figure(comparison, title, 2.5 if width == PAGE_WIDTH else 3.8, width)
    grid = paper.add_panels(fig, len(X_LABELS), len(X_LABELS) if width == PAGE_WIDTH else 1, sharey=True)
    for axes, (column, x_label) in zip(grid, X_LABELS.items(), strict=True):
        draw_curves(axes, comparison.get_curves(column), styles)
        draw_target(axes, horizon.target)
        axes.tick_params(labelbottom=True)
        axes.set_xlabel(x_label, fontsize=LABEL_SIZE)
    set_score_axis(grid[0], steps, metric, horizon.target)
    for axes, column in zip(grid, X_LABELS, strict=True):
        mark_outcomes(axes, comparison.get_curves(column), styles, summary)
    subject = "A round is one model update, which may apply a single gradient or many local steps of every worker"
    off_scale = describe_off_scale(steps, grid[0].get_ylim(), metric, get_display_names(results))
    paper.set_caption(fig, title, [subject, *describe_curves(summary), off_scale])
    fig.supylabel(capitalise(metric.label), fontsize=LABEL_SIZE)
    paper.add_legend(fig, [*make_curve_handles(comparison).values(), *make_target_handles(summary)])
    return fig


def _format_title(summary: Summary) -> str:
    """Describe the figure. It names no leader, since differences in rounds and samples are not tested."""
    if not summary.has_target:
        return f"{capitalise(summary.metric.label)} against rounds and samples, in runs of {summary.budget}"
    if all(row.rounds is None for row in summary.ranked):
        return f"Rounds and samples: no algorithm reaches {summary.goal}{summary.sustain_clause}"
    return f"Rounds and samples to reach {summary.goal}"
