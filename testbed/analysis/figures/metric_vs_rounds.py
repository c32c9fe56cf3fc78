"""Plot of the target metric against rounds and samples, which are independent of network speed."""

from __future__ import annotations

import numpy as np
import pandas as pd

from testbed.analysis.algorithm_names import get_display_names
from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.metric_axis import outside_in_words, score_axis
from testbed.analysis.figures.metric_vs_time import curves, mark_curves, score_lines, score_marks, target_mark
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Sheet
from testbed.analysis.figures.styles import get_styles
from testbed.analysis.measures.curves import deciding_steps, with_progress
from testbed.analysis.measures.milestones import milestones
from testbed.record.results import Results
from testbed.spec.metric import METRICS

OVER = {"rounds": "rounds (algorithm-specific)", "samples": "samples processed by all workers"}


def over_rounds(results: Results, width: float = PAGE) -> Sheet | None:
    """Plot the mean and range of the score against rounds and samples. Return None if no model was evaluated.

    Each line ends with its shortest run.
    """
    if results.metrics.empty or (steps := counted(results)).empty:
        return None
    horizon = results.horizon
    metric = METRICS[horizon.metric]
    styles = get_styles(results)
    notes = "A round is one model update, which may apply a single gradient or many local steps of every worker."
    notes += " Means and ranges over seeds." if results.done["seed"].nunique() > 1 else ""
    title = _format_title(results, metric.goal(horizon.target))
    fig = paper.sheet(results, title, 2.5 if width == PAGE else 3.8, width, [notes])
    grid = paper.panels(fig, len(OVER), len(OVER) if width == PAGE else 1, sharey=True)
    for axes, (column, x_label) in zip(grid, OVER.items(), strict=True):
        curves(axes, steps, column, styles)
        score_lines(axes, horizon.target)
        axes.tick_params(labelbottom=True)
        axes.set_xlabel(x_label, fontsize=LABEL)
    score_axis(grid[0], steps, metric, horizon.target)
    for axes in grid:
        mark_curves(axes, styles)
    if off_scale := outside_in_words(steps, grid[0].get_ylim(), metric, get_display_names(results)):
        fig.caption += f" {off_scale}."
    fig.supylabel(metric.words, fontsize=LABEL)
    visible = {label: styles[label] for label in results.algorithms if label in set(steps["algorithm"])}
    paper.legend(fig, [*score_marks(visible), target_mark(metric.shown(horizon.target))])
    return fig


def counted(results: Results) -> pd.DataFrame:
    """Return the score curves of all finished runs, with columns algorithm, seed, time, score, rounds and samples."""
    return with_progress(deciding_steps(results), results.metrics)


def _format_title(results: Results, goal: str) -> str:
    """Name the algorithms with the lowest median rounds and samples to target."""
    medians = milestones(results).groupby("algorithm", sort=False)[list(OVER)].median()
    costs = medians.loc[np.isfinite(medians["rounds"]) & ~medians.index.isin(results.controls)]
    if costs.empty:
        return f"Rounds and samples: no algorithm reaches {goal}"
    costs = costs.rename(index=get_display_names(results))
    fewest = [f"{costs[column].min():,.0f} {column} ({costs[column].idxmin()})" for column in OVER]
    return f"Minimum to reach {goal}: {fewest[0]}, {fewest[1]}"
