"""Hyperparameter search with an equal number of trials for each algorithm (`tune.trials`).

Trials run in batches of 2, 2, 4, 8, ... configurations per algorithm. A trial stops at the target, or once it is slower
than the best trial of an earlier batch or than the last finalist. The algorithms in `tune.keep` are tuned first, so
their times limit every trial of the others. The state of a search is derived from the stored trials, which makes it
resumable and independent of the number of jobs.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any

from testbed.runner.finished_runs import load_complete_results
from testbed.runner.trial_cache import get_trial_result
from testbed.runner.tuning_trials import (
    DIVERGED_RESULT,
    TRIALS_DIR,
    TrialResult,
    check_validation_split,
    compute_outcomes,
    expand_trial,
    filter_pending_trials,
    has_diverged,
)
from testbed.spec.sections.tuning import apply_point

if TYPE_CHECKING:
    from testbed.runner.executor import WorkItems
    from testbed.spec.experiment import Experiment
    from testbed.spec.run import AlgorithmConfig, RunSpec

FIRST_BATCH = 2
"""Number of configurations per algorithm that run with the full horizon."""
CONFIRMATION_FACTOR = 1.25
"""Allowance for the evaluations that must sustain the target, since a round may outlast `evaluate_every`."""


@dataclass(frozen=True)
class Trial:
    """One configuration of one algorithm, run with each tuning seed."""

    point: Mapping[str, Any]
    experiment: Experiment
    runs: tuple[RunSpec, ...]
    result: TrialResult | None = None
    """None until all runs have finished."""

    @property
    def algorithm(self) -> AlgorithmConfig:
        return self.experiment.algorithms[0]


@dataclass(frozen=True)
class SearchState:
    """The trials of one experiment, up to and including its first incomplete batch."""

    trials: dict[str, list[Trial]]
    """Trials by algorithm label."""
    pending: WorkItems

    @property
    def runs(self) -> list[RunSpec]:
        return [run for trials in self.trials.values() for trial in trials for run in trial.runs]

    def find_best(self, label: str) -> tuple[Trial, TrialResult]:
        """Return an algorithm's best finished trial and its result."""
        finished = [(trial, trial.result) for trial in self.trials[label] if trial.result is not None]
        return min(finished, key=lambda item: item[1].sort_key)


def read_search(
    experiment: Experiment, tuning_dir: str, results: Path, rerun_stale: bool = False, read_only: bool = True
) -> SearchState:
    """Return the current state of an experiment's search.

    Raises:
        UserError: If stored trials have different settings, or the validation split leaves too little data.
    """
    assert experiment.tune is not None and experiment.tune.trials is not None
    check_validation_split(experiment, experiment.tune.validation)
    configs = [config for config in experiment.algorithms if not config.programs]
    state = SearchState({config.label: [] for config in configs}, [])
    first = [config for config in configs if not experiment.tune.keep or config.label in experiment.always_advancing]
    groups = first, [config for config in configs if config not in first]
    for group, batch in product(filter(None, groups), _iter_batches(experiment.tune.trials)):
        limits = _find_time_limits(experiment, state)
        for config in group:
            limit = limits.get(config.label, experiment.horizon.time)
            for point in experiment.searches[config.label].points[batch]:
                state.trials[config.label].append(_build_trial(experiment, tuning_dir, config, point, limit))
        unread = [run for config in group for trial in state.trials[config.label][batch] for run in trial.runs]
        if pending := filter_pending_trials(unread, results, rerun_stale, read_only):
            return replace(state, pending=pending)
        for config in group:
            trials = state.trials[config.label]
            trials[batch] = [replace(trial, result=_load_result(trial, results, read_only)) for trial in trials[batch]]
    return state


def _iter_batches(num_trials: int) -> Iterator[slice]:
    start, stop = 0, FIRST_BATCH
    while start < num_trials:
        yield slice(start, stop)
        start, stop = stop, 2 * stop


def _find_time_limits(experiment: Experiment, state: SearchState) -> dict[str, float]:
    """Return the time after which a trial of each algorithm can no longer be selected."""
    tune, horizon = experiment.tune, experiment.horizon
    assert tune is not None
    best = {label: state.find_best(label)[1].time if trials else math.inf for label, trials in state.trials.items()}
    ranked = sorted(time for label, time in best.items() if label not in experiment.controls)
    last_finalist = ranked[tune.finalists - 1] if tune.finalists and tune.finalists <= len(ranked) else math.inf
    factor = 1.0 if len(tune.seeds) % 2 else 2.0  # the median of an even number of times is the mean of two
    factor *= 1 if horizon.sustain == 1 else CONFIRMATION_FACTOR
    margin = (horizon.sustain + 1) * horizon.evaluate_every
    limits = {}
    for label, time in best.items():
        time = time if label in experiment.always_advancing else min(time, last_finalist)
        if math.isfinite(time):
            limits[label] = min(float(f"{factor * time + margin:.4g}"), horizon.time)
    return limits


def _build_trial(
    experiment: Experiment, tuning_dir: str, config: AlgorithmConfig, point: Mapping[str, Any], limit: float
) -> Trial:
    """Build a trial. Its directory is named after its settings, so that a changed search keeps the earlier trials."""
    assert experiment.tune is not None
    algorithm, cell = apply_point(config, point), experiment.name.partition("/")[2]
    settings = sorted(algorithm.hyper.items()), algorithm.lr, algorithm.sgd_momentum, limit
    digest = hashlib.sha256(repr(settings).encode()).hexdigest()[:10]
    changes = {
        "name": f"{tuning_dir}/{TRIALS_DIR}/{cell + ',' if cell else ''}trial={digest}", "algorithms": (algorithm,),
        "seeds": experiment.tune.seeds, "engine": experiment.tune.engine,
        "horizon": experiment.get_trial_horizon(limit),
    }  # fmt: skip
    trial = experiment.model_copy(update=changes)
    return Trial(point, trial, tuple(expand_trial(trial)))


def _load_result(trial: Trial, results: Path, read_only: bool) -> TrialResult:
    """Return the result of a finished trial."""
    if any(has_diverged(run, results) for run in trial.runs):
        return DIVERGED_RESULT

    def compute() -> TrialResult:
        records = load_complete_results(trial.experiment, results, [])
        return compute_outcomes(records, trial.runs[0].horizon)[trial.algorithm.label]

    return get_trial_result(trial.runs, results, compute, read_only)
