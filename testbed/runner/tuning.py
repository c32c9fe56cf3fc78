"""Learning rate selection from tuning trials.

All algorithms are tuned with the same learning rates and seeds. The tuning seeds are not used in the main runs. The
rate with the shortest median time to target is selected, falling back to the best final score if no rate reaches the
target. Each matrix configuration is tuned separately. If `tune.finalists` is set, only the fastest algorithms advance
to the main runs.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError, convert_write_errors
from testbed.record.learning_rates import RATES_FILE, TUNING_FILE
from testbed.record.run_dir import RunDir
from testbed.runner.planning import check_conflicts
from testbed.runner.tuning_trials import (
    DIVERGED_RESULT,
    TrialResult,
    build_trial_runs,
    filter_pending_trials,
    find_current_stage,
    is_legacy_trial,
    load_trial_results,
)
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml

if TYPE_CHECKING:
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)


def check_sweep_conflicts(sweep: Sweep, results: Path) -> None:
    """Raise UserError if finished runs differ from the experiment in anything but a tuned learning rate."""
    check_conflicts(apply_stored_rates(sweep, results), results)


def apply_stored_rates(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return all run specs, using the stored learning rate for finished runs of tuned experiments."""
    runs, tuned_names = [], {config.experiment.name for config in sweep.configs if config.experiment.tune is not None}
    for run in sweep.runs:
        run_dir = RunDir.for_run(results, run)
        if run.experiment in tuned_names and run_dir.done and not run_dir.matches_spec(run):
            with suppress(OSError, ValueError, SpecError):
                stored = read_spec_yaml((run_dir.path / "spec.yaml").read_text())
                run = replace(run, workload=replace(run.workload, lr=stored.workload.lr))
        runs.append(run)
    return runs


def apply_tuning(sweep: Sweep, results: Path) -> Sweep:
    """Return the sweep with the best learning rate applied to each algorithm.

    For trials from version 0.1.0, `tune.validation` is set to 0 and a warning is logged.

    Raises:
        UserError: If trials are missing or corrupt.
    """
    if all(config.experiment.tune is None for config in sweep.configs):
        return sweep
    fractions, outcomes, configs = {}, {}, []
    for config in sweep.configs:
        if config.experiment.tune is not None:
            name, subsweep = config.experiment.name, replace(sweep, configs=(config,))
            fractions[name], cached = find_current_stage(subsweep, results)
            if pending := filter_pending_trials(build_trial_runs(subsweep, fractions), results):
                for _, run_dir in pending:
                    if run_dir.done and (message := run_dir.find_corruption()):
                        raise UserError(f"{message}; rerun the experiment to repeat that trial")
                raise UserError(f"learning rate tuning of {sweep.name} is incomplete; run the experiment first")
            outcomes[name] = cached or load_trial_results(subsweep, results, fractions)[name]
    is_legacy = any(is_legacy_trial(RunDir.for_run(results, run)) for run in build_trial_runs(sweep, fractions))
    if is_legacy:
        problem = f"{sweep.name}: an earlier version tuned these learning rates on the test set"
        log.warning("%s; to tune on a validation split, use another --results directory", problem)
    for config in sweep.configs:
        if (tune := config.experiment.tune) is None:
            configs.append(config)
            continue
        rates = _select_finalists(outcomes[config.experiment.name], tune.finalists, config.experiment.controls)
        log.debug("tuned learning rates of %s: %s", config.experiment.name, rates)
        finalists = [choice for choice in config.experiment.algorithms if choice.programs or choice.label in rates]
        choices = tuple(replace(choice, lr=rates.get(choice.label)) for choice in finalists)  # None for programs
        changes: dict[str, object] = {"algorithms": choices}
        if is_legacy:
            changes["tune"] = tune.model_copy(update={"validation": 0.0})
        configs.append(replace(config, experiment=config.experiment.model_copy(update=changes)))
    return replace(sweep, configs=tuple(configs))


def assume_finalists(sweep: Sweep) -> Sweep:
    """Return the sweep with only its first `tune.finalists` algorithms, as placeholders until tuning is complete."""
    configs = []
    for config in sweep.configs:
        tune, choices = config.experiment.tune, config.experiment.algorithms
        if tune is not None and tune.finalists is not None:
            first = [choice for choice in choices if not choice.programs and not choice.is_control][: tune.finalists]
            selected = tuple(choice for choice in choices if choice.programs or choice.is_control or choice in first)
            config = replace(config, experiment=config.experiment.model_copy(update={"algorithms": selected}))
        configs.append(config)
    return replace(sweep, configs=tuple(configs))


def write_rates(sweep: Sweep, results: Path) -> None:
    """Write the selected learning rates and the tuning settings to the results directory."""
    experiments = [config.experiment for config in sweep.configs if config.experiment.tune is not None]
    if not experiments:
        return
    rates = {exp.name: {choice.label: choice.lr for choice in exp.algorithms if choice.lr} for exp in experiments}
    settings = {exp.name: exp.tune.model_dump() for exp in experiments if exp.tune is not None}
    root = results / sweep.name
    with convert_write_errors():
        root.mkdir(parents=True, exist_ok=True)
        for name, content in ((RATES_FILE, rates), (TUNING_FILE, settings)):
            (root / name).write_text(json.dumps(content, indent=1) + "\n")


def _select_finalists(
    outcomes: Mapping[str, Mapping[float, TrialResult]], count: int | None, controls: Sequence[str] = ()
) -> dict[str, float]:
    """Return the best learning rate of each algorithm, or of only the `count` fastest.

    Algorithms that diverge at every rate cannot be finalists, unless all do. `controls` are always included and do not
    count towards the limit.
    """
    rates = {label: select_best_rate(by_rate) for label, by_rate in outcomes.items()}
    if count is None:
        return rates
    candidates = [label for label in rates if label not in controls]
    stable = [label for label in candidates if outcomes[label][rates[label]] != DIVERGED_RESULT] or candidates
    ranked = sorted(stable, key=lambda label: outcomes[label][rates[label]].sort_key)
    return {label: rates[label] for label in (*ranked[:count], *controls)}


def select_best_rate(outcomes: Mapping[float, TrialResult]) -> float:
    """Return the rate with the shortest median time to target, breaking ties by success count, then score."""
    return min(outcomes, key=lambda rate: outcomes[rate].sort_key)
