"""The record of a hyperparameter search: every trial, the selected settings, and warnings about the selection."""

from __future__ import annotations

import csv
import io
import json
import logging
import math
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.api.search import Range
from testbed.atomic_write import write_atomically
from testbed.errors import convert_write_errors
from testbed.record.learning_rates import TRIALS_FILE
from testbed.runner.search import Trial, read_search
from testbed.runner.tuning_trials import DIVERGED_RESULT
from testbed.spec.metric import METRICS
from testbed.spec.search_space import find_near_bound, format_values
from testbed.spec.sections.tuning import EFFECTIVE_LR

if TYPE_CHECKING:
    from testbed.spec.sections.tuning import Search
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)
COLUMNS = ("experiment", "algorithm", "settings", "time", "time_limit", "score", "diverged", "selected", "directory")


def write_search_log(sweep: Sweep, tuned: Sweep, results: Path) -> None:
    """Write the trials of a finished search to a CSV file, and log the settings selected for the runs of `tuned`."""
    rows: list[tuple[object, ...]] = []
    near_bounds: dict[tuple[str, str, float], int] = {}
    for config, tuned_config in zip(sweep.configs, tuned.configs, strict=True):
        if not (experiment := config.experiment).searches:
            continue
        state = read_search(experiment, sweep.tuning_dir, results)
        finalists = [choice.label for choice in tuned_config.experiment.algorithms]
        for label, trials in state.trials.items():
            best, _ = state.find_best(label)
            rows += [(experiment.name, label, *_describe_trial(trial, trial is best)) for trial in trials]
            if label in finalists and not sweep.has_matrix:
                settings = ", ".join(f"{key}: {format_values([value])}" for key, value in best.point.items())
                log.info("tuned %s: {%s}", label, settings)
            if label in finalists and label not in experiment.controls:
                for key, bound in _iter_near_bounds(best, experiment.searches[label]):
                    near_bounds[label, key, bound] = near_bounds.get((label, key, bound), 0) + 1
    if not rows:
        return
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows([COLUMNS, *rows])
    with convert_write_errors():
        write_atomically(results / sweep.name / TRIALS_FILE, text.getvalue())
    if near_bounds:
        items = [
            f"{label} {key} ({bound:g}{f', in {count} of {len(sweep.configs)} configurations' * sweep.has_matrix})"
            for (label, key, bound), count in near_bounds.items()
        ]
        log.warning("the best trial is close to a bound of its range; consider widening it: %s", ", ".join(items))


def _describe_trial(trial: Trial, is_best: bool) -> tuple[object, ...]:
    assert trial.result is not None
    horizon, has_diverged = trial.runs[0].horizon, trial.result == DIVERGED_RESULT
    score = trial.result.score if METRICS[horizon.metric].higher_is_better else -trial.result.score
    time = f"{trial.result.time:.6g}" if math.isfinite(trial.result.time) else ""
    outcome = time, f"{horizon.time:g}", "" if has_diverged else f"{score:.6g}", has_diverged, is_best
    return json.dumps(trial.point), *outcome, f"{trial.experiment.name}/{trial.algorithm.label}"


def _iter_near_bounds(trial: Trial, search: Search) -> Iterator[tuple[str, float]]:
    """Yield the hyperparameters whose value is close to a bound. Counts cannot go below 0 or 1."""
    workload = trial.runs[0].workload
    point = {EFFECTIVE_LR: workload.lr / (1 - workload.momentum), **trial.point}
    for key, values in search.space.items():
        if isinstance(values, Range) and (bound := find_near_bound(values, point[key])) is not None:
            is_natural = bound == 0 or (isinstance(bound, int) and bound == 1)
            yield from () if is_natural else [(key, bound)]
