"""Tuning trials, which precede the main runs, and the grid search over `tune.lr`. See also `testbed.runner.search`.

Trials are evaluated on a validation split of the training data, never on the test set. Each trial stops when it reaches
the target. Diverged trials are treated as having missed the target.

With `tune.finalists`, trials start with a fraction of the horizon, which grows until enough algorithms reach the
target. This selects the same finalists as full-length trials, since every other algorithm is known to be slower.

Version 0.1.0 evaluated trials on the test set. A complete set of such legacy trials is reused with a warning.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, TypeAlias

from testbed.errors import UserError
from testbed.record.provenance.collect import diff_provenance
from testbed.record.run_dir import RunDir
from testbed.runner.executor import Executor, execute_batch
from testbed.runner.finished_runs import load_complete_results
from testbed.runner.planning import find_pending_runs

if TYPE_CHECKING:
    from testbed.record.results import Results
    from testbed.runner.events import Listener
    from testbed.runner.executor import WorkItems
    from testbed.spec.experiment import Experiment
    from testbed.spec.horizon import Horizon
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep

TRIALS_DIR = "trials"
"""Subdirectory of an experiment that contains its trials."""
HORIZON_FRACTIONS = (1 / 64, 1 / 16, 1 / 4, 1.0)
"""Successive trial lengths, as fractions of the horizon."""
MIN_EVALUATIONS = 10
"""Minimum number of evaluations in a shortened trial."""


@dataclass(frozen=True)
class TrialResult:
    """Result of one algorithm at one learning rate."""

    time: float
    """Median time to target in seconds; infinite if the target was not reached."""
    num_reached: int
    """Number of runs that reached the target."""
    score: float
    """Mean final score, signed so that higher is better."""

    @property
    def sort_key(self) -> tuple[float, int, float]:
        """Sort key, best first: time to target, then number of successful runs, then final score."""
        return self.time, -self.num_reached, -self.score


Outcomes: TypeAlias = dict[str, dict[float, TrialResult]]
"""Trial results by algorithm and learning rate."""
DIVERGED_RESULT = TrialResult(math.inf, 0, -math.inf)
"""Result of a learning rate at which training diverges."""


def build_trials(sweep: Sweep, fractions: Mapping[str, float] | None = None) -> list[tuple[str, float, Experiment]]:
    """Return (experiment name, learning rate, trial experiment) for each point of the tuning grid.

    `fractions` maps experiment names to trial lengths as fractions of the horizon, which default to 1.

    Raises:
        UserError: If the training samples outside the validation split cannot be partitioned among the workers.
    """
    grid = []
    for config in sweep.configs:
        experiment = config.experiment
        if experiment.tune is None or experiment.searches:
            continue
        check_validation_split(experiment, experiment.tune.validation)
        tune, cell = experiment.tune, experiment.name.partition("/")[2]
        fraction = (fractions or {}).get(experiment.name, 1.0)
        time = fraction * experiment.horizon.time
        suffix = f",within={time:g}s" if fraction < 1 else ""
        horizon = experiment.get_trial_horizon(time)
        for rate in tune.lr:
            name = f"{sweep.tuning_dir}/{TRIALS_DIR}/{cell + ',' if cell else ''}lr={rate:g}{suffix}"
            workload = experiment.workload.model_copy(update={"lr": rate})
            changes = {
                "name": name, "workload": workload, "seeds": tune.seeds, "engine": tune.engine, "horizon": horizon,
                "algorithms": tuple(choice for choice in experiment.algorithms if not choice.programs),
            }  # fmt: skip
            grid.append((experiment.name, rate, experiment.model_copy(update=changes)))
    return grid


def check_validation_split(experiment: Experiment, fraction: float) -> None:
    """Raise UserError if the training data cannot be partitioned without a fraction of it."""
    from testbed.workload.partition.class_counts import check_partition
    from testbed.workload.partition.shards import find_placement

    workload = experiment.workload
    network = experiment.network.network
    num_shards, max_sharing = workload.count_partitions(network)
    if find_placement(workload.to_workload(), [(worker, network.get_site(worker).name) for worker in network.workers]):
        num_shards = max_sharing = 1  # the workers of a site share its group
    if problem := check_partition(workload.data, workload.partition, num_shards, max_sharing, fraction):
        context = f"{experiment.name}: tune holds out {100 * fraction:g}% of the training data; in the remainder"
        raise UserError(f"{context}, {problem}")


def find_horizon_fractions(sweep: Sweep, results: Path) -> dict[str, float]:
    """Return the current trial length of each experiment, as a fraction of its horizon.

    This is the shortest length whose trials are either incomplete or yield enough finalists.
    """
    return {
        config.experiment.name: find_current_stage(replace(sweep, configs=(config,)), results)[0]
        for config in sweep.configs
    }


def find_current_stage(sweep: Sweep, results: Path) -> tuple[float, Outcomes | None]:
    """Return the current horizon fraction of a single-experiment sweep, and its trial results if they were loaded."""
    experiment = sweep.first
    *shorter, full = _iter_fractions(experiment)
    if not shorter or not filter_pending_trials(build_trial_runs(sweep), results):
        return full, None
    assert experiment.tune is not None and experiment.tune.finalists is not None
    for fraction in shorter:
        fractions = {experiment.name: fraction}
        if filter_pending_trials(build_trial_runs(sweep, fractions), results):
            return fraction, None
        outcomes = load_trial_results(sweep, results, fractions)[experiment.name]
        ranked = [rates for label, rates in outcomes.items() if label not in experiment.controls]
        num_reached = sum(any(math.isfinite(item.time) for item in rates.values()) for rates in ranked)
        if num_reached >= min(experiment.tune.finalists, len(ranked)):
            return fraction, outcomes
    return full, None


def _iter_fractions(experiment: Experiment) -> Iterator[float]:
    """Yield the candidate horizon fractions in increasing order, ending with 1."""
    horizon, tune = experiment.horizon, experiment.tune
    if tune and tune.finalists and tune.trials is None and not tune.keep:  # otherwise slow algorithms are tuned too
        min_time = MIN_EVALUATIONS * horizon.evaluate_every
        yield from (fraction for fraction in HORIZON_FRACTIONS[:-1] if fraction * horizon.time >= min_time)
    yield HORIZON_FRACTIONS[-1]


def list_staged_trials(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return the trial runs of all stages up to and including the current one."""
    last, runs = find_horizon_fractions(sweep, results), []
    for config in sweep.configs:
        name = config.experiment.name
        for fraction in _iter_fractions(config.experiment):
            if fraction <= last[name]:
                runs += build_trial_runs(replace(sweep, configs=(config,)), {name: fraction})
    return runs


def build_trial_runs(sweep: Sweep, fractions: Mapping[str, float] | None = None) -> list[RunSpec]:
    """Expand the result of `build_trials` into runs."""
    return [run for _, _, trial in build_trials(sweep, fractions) for run in expand_trial(trial)]


def expand_trial(trial: Experiment) -> list[RunSpec]:
    """Return the runs of a trial, which are evaluated on the validation split."""
    from testbed.spec.expand import expand

    return [_set_validation(run, trial.tune.validation) for run in expand(trial) if trial.tune]


def _set_validation(run: RunSpec, fraction: float) -> RunSpec:
    return replace(run, workload=replace(run.workload, validation=fraction))


def find_pending_trials(sweep: Sweep, results: Path, rerun_stale: bool = False) -> WorkItems:
    """Return the missing and stale trials of the current stage."""
    runs = build_trial_runs(sweep, find_horizon_fractions(sweep, results))
    return filter_pending_trials(runs, results, rerun_stale, read_only=False)


def filter_pending_trials(
    runs: Sequence[RunSpec], results: Path, rerun_stale: bool = False, read_only: bool = True
) -> WorkItems:
    """Return the trials among `runs` that must be executed. An incomplete set of legacy trials is repeated."""
    legacy = [run for run in runs if is_legacy_trial(RunDir.for_run(results, run))]
    changed = find_pending_runs([_set_validation(run, 0.0) for run in legacy], results, rerun_stale, read_only)
    if legacy and len(legacy) == len(runs) and not changed:
        return []
    skipped = {RunDir.for_run(results, run) for run in legacy}
    if not rerun_stale:
        diverged = [run for run in runs if has_diverged(run, results)]
        skipped |= {RunDir.for_run(results, run) for run in diverged if read_only or not _is_stale(run, results)}
    remaining = [run for run in runs if RunDir.for_run(results, run) not in skipped]
    pending = find_pending_runs(remaining, results, rerun_stale, read_only)
    return [*pending, *((run, RunDir.for_run(results, run)) for run in legacy)]


def has_diverged(run: RunSpec, results: Path) -> bool:
    """Return whether a stored trial with this spec failed by diverging."""
    run_dir = RunDir.for_run(results, run)
    return _has_divergence_error(run_dir) and run_dir.matches_spec(run)


def _has_result(run_dir: RunDir) -> bool:
    """Return whether a trial finished or diverged. Both are valid results for its learning rate."""
    return run_dir.done or _has_divergence_error(run_dir)


def _has_divergence_error(run_dir: RunDir) -> bool:
    if (reason := run_dir.failure) is None:
        return False
    from testbed.workload.objective import DIVERGENCE_PATTERN  # slow import

    return bool(DIVERGENCE_PATTERN.search(reason))


def _is_stale(run: RunSpec, results: Path) -> bool:
    """Return whether the custom algorithm, model, data or image has changed since the trial ran."""
    from testbed.engines.inputs import collect_user_inputs

    return bool(diff_provenance(RunDir.for_run(results, run).read_provenance(run), collect_user_inputs(run)))


def is_legacy_trial(run_dir: RunDir) -> bool:
    """Return whether a directory contains a finished trial from version 0.1.0, which had no validation split."""
    try:
        return run_dir.done and "\n  validation: " not in (run_dir.path / "spec.yaml").read_text()
    except (OSError, UnicodeDecodeError):
        return False


def run_trials(trials: WorkItems, results: Path, executor: Executor, listener: Listener, keep_going: bool) -> None:
    """Execute trials, grouped by engine.

    Raises:
        UserError: If a trial fails for any reason other than divergence.
    """
    for engine in dict.fromkeys(run.engine for run, _ in trials):
        batch = [item for item in trials if item[0].engine == engine]
        if execute_batch(batch, executor, listener, longest_first=True, keep_going=keep_going, has_result=_has_result):
            raise UserError("a tuning trial failed; rerun the experiment, or exclude its settings in the tune section")


def load_trial_results(sweep: Sweep, results: Path, fractions: Mapping[str, float]) -> dict[str, Outcomes]:
    """Load the trial results of each experiment at the given horizon fractions."""
    by_experiment: dict[str, Outcomes] = {}
    runs = build_trial_runs(sweep, fractions)
    diverged = {(run.experiment, run.algorithm.label) for run in runs if has_diverged(run, results)}
    for name, rate, trial in build_trials(sweep, fractions):
        by_label = by_experiment.setdefault(name, {})
        stable = tuple(choice for choice in trial.algorithms if (trial.name, choice.label) not in diverged)
        outcomes = {choice.label: DIVERGED_RESULT for choice in trial.algorithms if choice not in stable}
        if stable:
            records = load_complete_results(trial.model_copy(update={"algorithms": stable}), results, [])
            outcomes |= compute_outcomes(records, trial.horizon.to_horizon())
        for label, outcome in outcomes.items():
            by_label.setdefault(label, {})[rate] = outcome
    return by_experiment


def compute_outcomes(records: Results, horizon: Horizon) -> dict[str, TrialResult]:
    """Return the outcome of each algorithm."""
    from testbed.analysis.measures.curves import compute_scores
    from testbed.analysis.measures.milestones import compute_run_times
    from testbed.spec.metric import METRICS

    metric = METRICS[horizon.metric]
    steps = compute_scores(records.metrics, horizon.time, metric, horizon.score)
    times = compute_run_times(records, steps, horizon.target, horizon.time, metric)
    groups = times.assign(time=times["time"].where(times["reached"], math.inf)).groupby("algorithm")
    scores = steps.groupby(["algorithm", "seed"])["score"].last().groupby("algorithm").mean()
    outcomes = {}
    for label, rows in groups:
        score = float(scores.get(label, math.nan))
        score = metric.worst_value if math.isnan(score) else score
        num_reached = int(rows["reached"].sum())
        outcomes[str(label)] = TrialResult(
            median(rows["time"]), num_reached, score if metric.higher_is_better else -score
        )
    return outcomes
