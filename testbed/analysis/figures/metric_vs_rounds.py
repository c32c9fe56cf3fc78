"""Score over rounds and over samples, which do not depend on the speed of the network."""

from __future__ import annotations

import numpy as np
import pandas as pd

from testbed.analysis.figures.metric_axis import outside_in_words, score_axis
from testbed.analysis.figures.metric_vs_time import curves, mark_curves, score_lines, score_marks, target_mark
from testbed.analysis.figures.paper_layout import LABEL, PAGE, Sheet, legend, panels, sheet
from testbed.analysis.figures.styles import styles_of
from testbed.analysis.measures.curves import deciding_steps, with_progress
from testbed.analysis.measures.milestones import milestones
from testbed.record.results import Results
from testbed.spec.metric import METRICS

OVER = {"rounds": "rounds, as each algorithm counts them", "samples": "samples processed by all workers"}


def over_rounds(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw the score over rounds and over samples, mean and range over seeds; None without evaluated models.

    A line ends where the first of its seeds does.
    """
    if results.metrics.empty:
        return None
    horizon = next(iter(results.specs.values())).horizon
    metric = METRICS[horizon.metric]
    steps = counted(results)
    if steps.empty:
        return None
    styles = styles_of(results.algorithms, results.controls)
    notes = "A round is a new version of the model, after one gradient or many steps of every worker."
    notes += " Means and ranges over seeds." if results.done["seed"].nunique() > 1 else ""
    room = sheet(results, _finding(results, metric.goal(horizon.target)), 2.5 if width == PAGE else 3.8, width, [notes])
    drawn = panels(room, len(OVER), len(OVER) if width == PAGE else 1, sharey=True)
    for axes, (over, words) in zip(drawn, OVER.items(), strict=True):
        curves(axes, steps, over, styles)
        score_lines(axes, horizon.target)
        axes.tick_params(labelbottom=True)
        axes.set_xlabel(words, fontsize=LABEL)
    score_axis(drawn[0], steps, metric, horizon.target)
    for axes in drawn:
        mark_curves(axes, styles)
    if outside := outside_in_words(steps, drawn[0].get_ylim(), metric):
        room.caption += f" {outside}."
    room.supylabel(metric.words, fontsize=LABEL)
    shown = {label: styles[label] for label in results.algorithms if label in set(steps["algorithm"])}
    legend(room, [*score_marks(shown), target_mark(metric.shown(horizon.target))])
    return room


def counted(results: Results) -> pd.DataFrame:
    """Return every finished run's score whenever a model was evaluated, with the rounds and samples until then.

    Columns algorithm, seed, time, score, rounds, samples.
    """
    return with_progress(deciding_steps(results), results.metrics)


def _finding(results: Results, goal: str) -> str:
    """Name the algorithms that need the fewest rounds and samples to the target; medians over seeds."""
    medians = milestones(results).groupby("algorithm", sort=False)[list(OVER)].median()
    taken = medians.loc[np.isfinite(medians["rounds"]) & ~medians.index.isin(results.controls)]
    if taken.empty:
        return f"Rounds and samples: no algorithm reaches {goal}"
    fewest = [f"{taken[over].min():,.0f} {over} ({taken[over].idxmin()})" for over in OVER]
    return f"Fewest needed for {goal}: {fewest[0]}, {fewest[1]}"
