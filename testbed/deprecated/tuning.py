"""Tuning functions that took a results directory, from before `SearchState` held a search's trials."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from testbed.api.update_rule import UpdateRuleOptions
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.runner import staleness
from testbed.runner.events import Listener
from testbed.runner.executor import Executor
from testbed.runner.tuner import search, tuning_trials
from testbed.runner.tuner.search import read_searches
from testbed.runner.tuner.tuning import record_tuning
from testbed.runner.tuner.tuning_trials import TrialResult, load_result
from testbed.spec.catalogue import Catalogue
from testbed.spec.horizon import Horizon
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.sweep import Sweep
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.sections import algorithm_options
from testbed.spec.sections.tuning import LR

if TYPE_CHECKING:
    from testbed.runner.executor import WorkItems

Outcomes: TypeAlias = dict[str, dict[float, TrialResult]]
"""Trial results by algorithm and learning rate."""


def write_rates(sweep: Sweep, results: Path) -> None:
    """Write the learning rates of a tuned sweep and its tuning settings, with the trials of finished searches."""
    searches = read_searches(sweep, results)
    for state in searches.values():
        if state.pending:
            state.outcomes = {}  # there is no winner yet
            state.searches = {}
    record_tuning(sweep, searches, results)


def write_search_log(sweep: Sweep, tuned: Sweep, results: Path) -> None:
    """Write the trials of the finished searches of `sweep`, which selected the settings of `tuned`."""
    record_tuning(tuned, read_searches(sweep, results), results)


def run_trials(trials: WorkItems, results: Path, executor: Executor, listener: Listener, keep_going: bool) -> None:
    """Execute trials. `results` is ignored, since each trial has its directory."""
    tuning_trials.run_trials(trials, executor, listener, keep_going)


def has_diverged(run: RunSpec, results: Path) -> bool:
    """Return whether a stored trial with this spec failed by diverging."""
    return staleness.has_diverged(run, RunDir.for_run(results, run))


def load_trial_results(sweep: Sweep, results: Path, fractions: Mapping[str, float]) -> dict[str, Outcomes]:
    """Load the results of each experiment's grid, at the given fractions of its horizon."""
    by_experiment: dict[str, Outcomes] = {}
    for state in search._start_searches(sweep, results):
        if state.tune.trials is not None:
            continue
        name = state.experiment.name
        outcomes = by_experiment.setdefault(name, {})
        for trial in search._build_grid(state, fractions.get(name, 1.0)):
            outcomes.setdefault(trial.algorithm.label, {})[trial.point[LR]] = load_result(trial, results)
    return by_experiment


def find_horizon_fractions(sweep: Sweep, results: Path) -> dict[str, float]:
    """Return the current length of each experiment's grid trials, as a fraction of its horizon."""
    fractions = {config.experiment.name: 1.0 for config in sweep.configs}
    for name, state in read_searches(sweep, results).items():
        if state.tune.trials is None and state.runs:
            fractions[name] = state.runs[-1].horizon.time / state.experiment.horizon.time
    return fractions


def find_current_stage(sweep: Sweep, results: Path) -> tuple[float, Outcomes | None]:
    """Return the current horizon fraction of one experiment's grid, and its results if it ended early."""
    name = sweep.first.name
    fractions = find_horizon_fractions(sweep, results)
    if fractions[name] == 1 or read_searches(sweep, results)[name].pending:
        return fractions[name], None
    return fractions[name], load_trial_results(sweep, results, fractions)[name]


def list_pending_trials(sweep: Sweep, results: Path, rerun_stale: bool = False) -> WorkItems:
    """Return the missing and stale trials of the current batch of each search."""
    searches = read_searches(sweep, results, rerun_stale, read_only=False)
    return [item for state in searches.values() for item in state.pending]


def expand_trial(trial: Experiment) -> list[RunSpec]:
    """Return the runs of a trial, which are evaluated on the validation split."""
    if trial.tune is None:
        return []
    validation = trial.tune.validation
    return [replace(run, workload=replace(run.workload, validation=validation)) for run in expand(trial)]


def get_trial_result(
    runs: Sequence[RunSpec], results: Path, compute: Callable[[], TrialResult], read_only: bool
) -> TrialResult:
    """Return the result of `compute`. It is not cached, so the other arguments are ignored."""
    return compute()


def compute_outcomes(records: Results, horizon: Horizon) -> dict[str, TrialResult]:
    """Return the result of each algorithm, scored by the last point of its curves."""
    outcomes = {}
    for label in sorted(set(records.done["algorithm"])):
        own = records.only([run for run in records.specs if run[0] == label])
        result = tuning_trials.score_runs(own, horizon)
        outcomes[label] = replace(result, score=result.final_score)
    return outcomes


def list_search_warnings(searched: Iterable[AlgorithmConfig], catalogue: Catalogue) -> list[str]:
    """Return a warning if any of the algorithms whose momentum is searched ignore it."""
    labels = []
    for entry in searched:
        options = algorithm_options._build_options(entry, catalogue)
        if isinstance(options, UpdateRuleOptions) and options.replaces_optimiser():
            labels.append(entry.label)
    if not labels:
        return []
    problem = "tune searches the workload's momentum, which these algorithms ignore"
    return [f'{", ".join(labels)}: {problem}; set "sgd_momentum: 0" in their entries']
