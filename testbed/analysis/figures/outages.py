"""Outages and stalls on learning curves, and the plot of each worker's share of the accepted updates."""

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.ticker import PercentFormatter

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, RED, Style, get_styles
from testbed.analysis.figures.drawing.worker_groups import average_workers, describe_groups
from testbed.analysis.measures.failures.contributions import compute_mean_shares, list_counted_runs
from testbed.analysis.measures.failures.outages import compute_downtime_profile, has_failures
from testbed.analysis.measures.summary import Summary
from testbed.record.results import Results
from testbed.spec.note_names import ACCEPTED

STRIP_HEIGHT = 0.06
"""Height of the downtime strip as a fraction of the axes height."""
STALL_MARKER = {"marker": "X", "linestyle": "none", "markersize": 7, "markeredgecolor": "white", "markeredgewidth": 0.6}
COLUMNS, NARROW_COLUMNS = 3, 1
"""Panels per row at page width and at column width."""
MAX_HEIGHT = 7.5
"""Maximum total height of the panels in inches."""
MAX_TICKS = 8
"""Maximum number of workers named on an axis."""


def draw_downtime(axes: Axes, results: Results) -> None:
    """Draw the number of hosts that are down in a strip below a time axis whose limits are final."""
    if (profile := compute_downtime_profile(results, axes.get_xlim()[1])) is None:
        return
    to_axes = axes.transScale + axes.transLimits
    low = float(to_axes.inverted().transform((0.5, -2.4 * STRIP_HEIGHT))[1])
    axes.set_ylim(low, axes.get_ylim()[1])  # make room below the curves
    heights = STRIP_HEIGHT * np.append(profile.counts, 0) / profile.counts.max()
    transform = axes.get_xaxis_transform()
    axes.fill_between(profile.edges, heights, step="post", transform=transform, color=RED, alpha=0.35, linewidth=0)
    time, alignment = profile.label_anchor
    axes.text(max(time, axes.get_xlim()[0]), STRIP_HEIGHT + 0.008, profile.label, transform=transform, ha=alignment,
              va="bottom", fontsize=SMALL_SIZE, color=RED)  # fmt: skip


def mark_stalls(axes: Axes, steps: pd.DataFrame, summary: Summary, styles: dict[str, Style]) -> None:
    """Draw a cross at the time and final score of each stalled run. The axis limits must be final."""
    limits = axes.get_ylim()
    for label, points in summary.get_stall_points(steps).items():
        times, scores = np.transpose(points)
        scores = np.clip(scores, min(limits), max(limits))
        axes.plot(times, scores, color=styles[label].colour, zorder=4.5, clip_on=False, **STALL_MARKER)  # type: ignore[arg-type]
    axes.set_ylim(limits)


def make_stall_handles(summary: Summary) -> list[Line2D]:
    """Return the legend handle for stalls, if any run stalled."""
    return [Line2D([], [], color=BLACK, label="stalled", **STALL_MARKER)] if summary.stalls else []  # type: ignore[arg-type]


def plot_update_shares(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot each worker's share of the accepted updates.

    Return None if the shares are unknown or equal, or if no host failed and no update was dropped or worker ignored.
    """
    comparison = Comparison.of(results)
    results = comparison.results
    if not (has_failures(results) or list_counted_runs(results, [ACCEPTED]) or comparison.incidents):
        return None
    shares = compute_mean_shares(results)
    if shares.empty or np.allclose(shares, 1 / shares.shape[1]):
        return None
    styles, grouped = get_styles(results), average_workers(shares.T).T
    workers = list(grouped.columns)
    smallest = ", ".join(f"{styles[str(label)].name} {share:.1%}" for label, share in shares.min(axis=1).items())
    note = "The dashed line marks equal shares"
    if results.done["seed"].nunique() > 1:
        note += "; means over seeds"
    notes = [note, describe_groups(shares.shape[1])]
    columns = COLUMNS if width == PAGE_WIDTH else NARROW_COLUMNS
    height = 0.3 + min(1.2 * -(-len(shares) // columns), MAX_HEIGHT)
    fig = paper.create_figure(comparison, f"Smallest share of the accepted updates: {smallest}", height, width, notes)
    grid = paper.add_panels(fig, len(shares), columns, sharex=True, sharey=True)
    stride = -(-len(workers) // MAX_TICKS)
    for axes, (label, row) in zip(grid, grouped.iterrows(), strict=True):
        style = styles[str(label)]
        axes.bar(range(len(workers)), row, color=style.colour)
        axes.axhline(1 / shares.shape[1], color=BLACK, linewidth=0.8, linestyle=(0, (4, 3)))
        axes.set_xticks(range(0, len(workers), stride), workers[::stride])
        axes.yaxis.set_major_formatter(PercentFormatter(1.0))
        paper.set_title(axes, style.name, style.colour)
    fig.supylabel("Share of updates", fontsize=LABEL_SIZE)
    return fig
