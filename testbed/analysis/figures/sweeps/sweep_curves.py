"""Learning curves of a small sweep, with a panel for each algorithm and a line for each configuration."""

import math
from collections.abc import Mapping, Sequence
from itertools import cycle

from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import DASHES
from testbed.analysis.figures.metric_vs_time import draw_target
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.caption import describe_setup
from testbed.analysis.text.formatting import capitalise

type Configurations = Sequence[tuple[Mapping[str, str], Comparison]]
COLUMNS = 3
CONFIG_COLOURS = ("#332288", "#B8860B", "#44AA99", "#882255", "#6699CC", "#117733", "#AA4499")
"""The colours of configurations, which no algorithm has."""


def compares_controllers(configs: Configurations) -> bool:
    """Return whether a sweep has learning curves under different controllers, and few enough to tell apart."""
    if len(configs) > len(CONFIG_COLOURS) or any(comparison.results.metrics.empty for _, comparison in configs):
        return False
    controllers = set()
    for _, comparison in configs:
        run = next(iter(comparison.results.specs.values()))
        controllers.add(run.network.controller)
    return len(controllers) > 1


@escape_text
def plot_sweep_curves(summary: SweepSummary, configs: Configurations) -> Figure:
    """Plot each algorithm's score against time in every configuration."""
    results = [comparison.results for _, comparison in configs]
    metric = configs[0][1].summary.metric
    labels = sorted(summary.algorithms)
    title = f"Learning curves by {' and '.join(summary.axes)}"
    height = 0.6 + 1.8 * math.ceil(len(labels) / COLUMNS)
    key = "Median and range over seeds"
    if summary.has_target:
        key += "; the black line is the target"
    fig = create_screen_figure(describe_setup(summary, results), title, height, [key], key=key)
    panels = dict(zip(labels, paper.add_panels(fig, len(labels), COLUMNS, sharey=True), strict=True))
    handles = {}
    for (values, comparison), colour, dashes in zip(configs, CONFIG_COLOURS, cycle(DASHES), strict=False):
        name = ", ".join(f"{axis}: {value}" for axis, value in values.items())
        for curve in comparison.get_curves("time"):
            panel = panels[curve.label]
            (handles[name],) = panel.step(
                curve.x, curve.median, where="post", color=colour, linestyle=dashes, label=name
            )
            panel.fill_between(curve.x, curve.low, curve.high, step="post", color=colour, alpha=0.15, linewidth=0)
    for label, panel in panels.items():
        paper.set_title(panel, summary.display_names.get(label, label))
        panel.set_xlim(left=0)
        panel.tick_params(labelbottom=True, labelleft=True)  # each panel has its own time axis
        for target in {records.horizon.target for records in results}:
            draw_target(panel, target)
        if metric.is_percentage:
            panel.yaxis.set_major_formatter(PercentFormatter(1))
    fig.supxlabel("Time (s)", fontsize=paper.LABEL_SIZE)
    fig.supylabel(capitalise(metric.label), fontsize=paper.LABEL_SIZE)
    paper.add_legend(fig, list(handles.values()))
    return fig.figure
