"""Selection of hyperparameters from tuning trials.

All algorithms are tuned with the same budget and seeds. The tuning seeds are not used in the main runs. The trial with
the shortest median time to target is selected, falling back to the best final score if none reaches the target. Each
matrix configuration is tuned separately. If `tune.finalists` is set, only the fastest algorithms advance to the main
runs.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from testbed.errors import UserError, convert_write_errors
from testbed.record.learning_rates import RATES_FILE, TUNING_FILE
from testbed.record.run_dir import RunDir
from testbed.runner.planning import check_conflicts
from testbed.runner.search import read_search
from testbed.runner.tuning_trials import (
    DIVERGED_RESULT,
    TrialResult,
    build_trial_runs,
    build_trials,
    filter_pending_trials,
    find_current_stage,
    find_pending_trials,
    is_legacy_trial,
    list_staged_trials,
    load_trial_results,
)
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import RunSpec
from testbed.spec.sections.tuning import LR, MOMENTUM, Search
from testbed.spec.serialisation import serialise
from testbed.spec.spec_yaml import read_spec_yaml

if TYPE_CHECKING:
    from testbed.runner.executor import WorkItems
    from testbed.spec.experiment import Experiment
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)


Key = TypeVar("Key")


def list_pending_trials(sweep: Sweep, results: Path, rerun_stale: bool = False) -> WorkItems:
    """Return the missing and stale trials of the current stage of each grid and search."""
    states = [read_search(item, sweep.tuning_dir, results, rerun_stale, False) for item in _list_searched(sweep)]
    return [*find_pending_trials(sweep, results, rerun_stale), *(item for state in states for item in state.pending)]


def list_trials(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return the trial runs of all stages up to and including the current one."""
    states = [read_search(experiment, sweep.tuning_dir, results) for experiment in _list_searched(sweep)]
    return [*list_staged_trials(sweep, results), *(run for state in states for run in state.runs)]


def count_trials(sweep: Sweep) -> int:
    """Return the number of trial runs, not counting the shortened stages of a grid."""
    grid = sum(len(trial.algorithms) * len(trial.seeds) for _, _, trial in build_trials(sweep))
    searches = ((search, item.tune) for item in _list_searched(sweep) for search in item.searches.values())
    return grid + sum(len(search.points) * len(tune.seeds) for search, tune in searches if tune)


def _list_searched(sweep: Sweep) -> list[Experiment]:
    return [config.experiment for config in sweep.configs if config.experiment.searches]


def check_sweep_conflicts(sweep: Sweep, results: Path) -> None:
    """Raise UserError if finished runs differ from the experiment in anything but tuned hyperparameters."""
    check_conflicts(apply_stored_rates(sweep, results), results)


def apply_stored_rates(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return all run specs, using the stored values of tuned hyperparameters for finished runs."""
    runs, tuned = [], {config.experiment.name: config.experiment for config in sweep.configs if config.experiment.tune}
    for run in sweep.runs:
        run_dir = RunDir.for_run(results, run)
        if run.experiment in tuned and run_dir.done and not run_dir.matches_spec(run):
            with suppress(OSError, ValueError, SpecError):
                stored = read_spec_yaml((run_dir.path / "spec.yaml").read_text())
                run = _restore_tuned(run, stored, tuned[run.experiment].searches.get(run.algorithm.label))
        runs.append(run)
    return runs


def _restore_tuned(run: RunSpec, stored: RunSpec, search: Search | None) -> RunSpec:
    space = {LR} if search is None else set(search.points[0])
    hyper = {key: value for key, value in run.algorithm.hyper.items() if key not in space}
    hyper |= {key: value for key, value in stored.algorithm.hyper.items() if key in space}
    lr, momentum = ((stored if key in space else run).workload for key in (LR, MOMENTUM))
    workload = replace(run.workload, lr=lr.lr, momentum=momentum.momentum)
    return replace(run, workload=workload, algorithm=replace(run.algorithm, hyper=hyper))


def apply_tuning(sweep: Sweep, results: Path) -> Sweep:
    """Return the sweep with the settings of its best trial applied to each algorithm.

    For trials from version 0.1.0, `tune.validation` is set to 0 and a warning is logged.

    Raises:
        UserError: If trials are missing or corrupt.
    """
    if all(config.experiment.tune is None for config in sweep.configs):
        return sweep
    fractions, outcomes, configs = {}, {}, []
    for config in sweep.configs:
        if config.experiment.tune is not None and not config.experiment.searches:
            name, subsweep = config.experiment.name, replace(sweep, configs=(config,))
            fractions[name], cached = find_current_stage(subsweep, results)
            if pending := filter_pending_trials(build_trial_runs(subsweep, fractions), results):
                raise _describe_incomplete(sweep, pending)
            outcomes[name] = cached or load_trial_results(subsweep, results, fractions)[name]
    is_legacy = any(is_legacy_trial(RunDir.for_run(results, run)) for run in build_trial_runs(sweep, fractions))
    if is_legacy:
        problem = f"{sweep.name}: an earlier version tuned these learning rates on the test set"
        log.warning("%s; to tune on a validation split, use another --results directory", problem)
    for config in sweep.configs:
        if (tune := config.experiment.tune) is None:
            configs.append(config)
            continue
        if config.experiment.searches:
            configs.append(replace(config, experiment=_apply_search(config.experiment, sweep, results)))
            continue
        rates = _select_finalists(
            outcomes[config.experiment.name], tune.finalists, config.experiment.controls, tune.keep
        )
        log.debug("tuned learning rates of %s: %s", config.experiment.name, rates)
        finalists = [choice for choice in config.experiment.algorithms if choice.programs or choice.label in rates]
        choices = tuple(replace(choice, lr=rates.get(choice.label)) for choice in finalists)  # None for programs
        changes: dict[str, object] = {"algorithms": choices}
        if is_legacy:
            changes["tune"] = tune.model_copy(update={"validation": 0.0})
        configs.append(replace(config, experiment=config.experiment.model_copy(update=changes)))
    return replace(sweep, configs=tuple(configs))


def _describe_incomplete(sweep: Sweep, pending: WorkItems) -> UserError:
    for _, run_dir in pending:
        if run_dir.done and (message := run_dir.find_corruption()):
            return UserError(f"{message}; rerun the experiment to repeat that trial")
    subject = "tuning" if sweep.first.searches else "learning rate tuning"
    return UserError(f"{subject} of {sweep.name} is incomplete; run the experiment first")


def _apply_search(experiment: Experiment, sweep: Sweep, results: Path) -> Experiment:
    state = read_search(experiment, sweep.tuning_dir, results)
    if state.pending:
        raise _describe_incomplete(sweep, state.pending)
    best = {label: state.find_best(label) for label in state.trials}
    outcomes = {label: {label: result} for label, (_, result) in best.items()}
    assert experiment.tune is not None
    finalists = _select_finalists(outcomes, experiment.tune.finalists, experiment.controls, experiment.tune.keep)
    choices = [choice for choice in experiment.algorithms if choice.programs or choice.label in finalists]
    tuned = tuple(choice if choice.programs else best[choice.label][0].algorithm for choice in choices)
    return experiment.model_copy(update={"algorithms": tuned})


def assume_finalists(sweep: Sweep) -> Sweep:
    """Return the sweep with only its first `tune.finalists` algorithms, as placeholders until tuning is complete."""
    configs = []
    for config in sweep.configs:
        tune, choices = config.experiment.tune, config.experiment.algorithms
        if tune is not None and tune.finalists is not None:
            first = [choice for choice in choices if not choice.programs and not choice.is_control][: tune.finalists]
            labels = {*config.experiment.always_advancing, *(choice.label for choice in first)}
            selected = tuple(choice for choice in choices if choice.programs or choice.label in labels)
            config = replace(config, experiment=config.experiment.model_copy(update={"algorithms": selected}))
        configs.append(config)
    return replace(sweep, configs=tuple(configs))


def write_rates(sweep: Sweep, results: Path) -> None:
    """Write the selected learning rates and the tuning settings to the results directory."""
    experiments = [config.experiment for config in sweep.configs if config.experiment.tune is not None]
    if not experiments:
        return
    rates = {exp.name: {choice.label: choice.lr for choice in exp.algorithms if choice.lr} for exp in experiments}
    settings = {exp.name: serialise(dict(exp.tune)) for exp in experiments if exp.tune is not None}
    root = results / sweep.name
    with convert_write_errors():
        root.mkdir(parents=True, exist_ok=True)
        for name, content in ((RATES_FILE, rates), (TUNING_FILE, settings)):
            (root / name).write_text(json.dumps(content, indent=1) + "\n")


def _select_finalists(
    outcomes: Mapping[str, Mapping[Key, TrialResult]],
    count: int | None,
    controls: Sequence[str] = (),
    keep: Sequence[str] = (),
) -> dict[str, Key]:
    """Return the best learning rate of each algorithm, or of only the `count` fastest.

    Algorithms that diverge at every rate cannot be finalists, unless all do. `controls` are always included and do not
    count towards the limit. The algorithms in `keep` are included even if they are slower.
    """
    rates = {label: select_best_rate(by_rate) for label, by_rate in outcomes.items()}
    if count is None:
        return rates
    candidates = [label for label in rates if label not in controls]
    stable = [label for label in candidates if outcomes[label][rates[label]] != DIVERGED_RESULT] or candidates
    ranked = sorted(stable, key=lambda label: outcomes[label][rates[label]].sort_key)
    return {label: rates[label] for label in (*ranked[:count], *keep, *controls) if label in rates}


def select_best_rate(outcomes: Mapping[Key, TrialResult]) -> Key:
    """Return the rate with the shortest median time to target, breaking ties by success count, then score."""
    return min(outcomes, key=lambda rate: outcomes[rate].sort_key)
