"""Trials: every algorithm tries every learning rate of an experiment's `tune`, before anything else runs.

Models of trials are evaluated on held-out training samples, never on the test set, which the results are about. A trial
ends at the target, and one that diverges counts as never arriving.

Where only the fastest algorithms go on, trials last for a small part of the horizon at first. If fewer algorithms
arrive than go on, all run again for longer. The choice is the same: who has not arrived is slower than all who have.

Version 0.1.0 evaluated trials on the test set. If all of these exist they are used as they are, with a warning.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, TypeAlias

from testbed.errors import UserError
from testbed.runner.executor import Executor, carry_out
from testbed.runner.finished_runs import complete_results
from testbed.runner.planning import missing_runs

if TYPE_CHECKING:
    from testbed.record.results import Results
    from testbed.record.run_dir import RunFolder
    from testbed.runner.events import Listener
    from testbed.runner.executor import Work
    from testbed.spec.experiment import Experiment
    from testbed.spec.horizon import Horizon
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep

TRIALS = "trials"
"""Folder of the trials, within the experiment's."""
SHARES = (1 / 64, 1 / 16, 1 / 4, 1.0)
"""of the horizon that trials last for, one after the other, until enough algorithms have arrived."""
LEAST = 10
"""evaluations without which a trial is too short to say anything."""


@dataclass(frozen=True)
class Tried:
    """The outcome of an algorithm with one rate."""

    time: float
    """seconds to the target, median over the seeds; infinite if it is not reached."""
    reached: int
    """how many runs reached it."""
    score: float
    """of the last models; higher is better."""

    @property
    def rank(self) -> tuple[float, int, float]:
        """Lower is better: a shorter time, then more runs that reach the target, then a higher score."""
        return self.time, -self.reached, -self.score


Outcomes: TypeAlias = dict[str, dict[float, Tried]]
"""by algorithm and rate."""
NOWHERE = Tried(math.inf, 0, -math.inf)
"""The outcome of a rate with which training diverges."""


def trials(sweep: Sweep, shares: Mapping[str, float] | None = None) -> list[tuple[str, float, Experiment]]:
    """Return the name of each experiment of the sweep, each rate, and the experiment that tries it.

    `shares` are those of the horizon that the trials of an experiment last for, by its name; by default all of it.
    UserError if the samples that are not held out cannot be split among the workers.
    """
    found = []
    for part in sweep.parts:
        experiment = part.experiment
        if experiment.tune is None:
            continue
        _refuse_too_few_samples(experiment, experiment.tune.validation)
        tune, cell = experiment.tune, experiment.name.partition("/")[2]
        share = (shares or {}).get(experiment.name, 1.0)
        time = share * experiment.horizon.time
        within = f",within={time:g}s" if share < 1 else ""
        horizon = experiment.horizon.model_copy(update={"until_target": True, "time": time})  # enough for the choice
        for rate in tune.lr:
            where = f"{sweep.trials}/{TRIALS}/{cell + ',' if cell else ''}lr={rate:g}{within}"
            load = experiment.workload.model_copy(update={"lr": rate})
            changes = {
                "name": where, "workload": load, "seeds": tune.seeds, "engine": tune.engine, "horizon": horizon,
                "algorithms": tuple(choice for choice in experiment.algorithms if not choice.programs),
            }  # fmt: skip
            found.append((experiment.name, rate, experiment.model_copy(update=changes)))
    return found


def _refuse_too_few_samples(experiment: Experiment, share: float) -> None:
    from testbed.workload.partition.class_counts import partition_fault

    load = experiment.workload
    holders, crowd = load.holders(experiment.network.network)
    if fault := partition_fault(load.data, load.partition, holders, crowd, share):
        context = f"{experiment.name}: tune holds out {100 * share:g} % of the training data, and of what is left"
        raise UserError(f"{context}, {fault}")


def lasting(sweep: Sweep, results: Path) -> dict[str, float]:
    """Return the share of its horizon that the trials of each experiment last for, by its name.

    It is the least one within which as many algorithms arrive as go on, as far as trials have shown.
    """
    return {part.experiment.name: so_far(replace(sweep, parts=(part,)), results)[0] for part in sweep.parts}


def so_far(sweep: Sweep, results: Path) -> tuple[float, Outcomes | None]:
    """Return that share for the only experiment of a sweep, with the outcomes where it took them to know it."""
    experiment = sweep.first
    *shorter, whole = _shares(experiment)
    if not shorter or not missing(trial_runs(sweep), results):
        return whole, None
    assert experiment.tune is not None and experiment.tune.finalists is not None
    for share in shorter:
        shares = {experiment.name: share}
        if missing(trial_runs(sweep, shares), results):
            return share, None
        outcomes = tried(sweep, results, shares)[experiment.name]
        ranked = [rates for label, rates in outcomes.items() if label not in experiment.controls]
        arrived = sum(any(math.isfinite(one.time) for one in rates.values()) for rates in ranked)
        if arrived >= min(experiment.tune.finalists, len(ranked)):
            return share, outcomes
    return whole, None


def _shares(experiment: Experiment) -> Iterator[float]:
    """Yield the shares of its horizon that trials may last for; the last is all of it."""
    horizon, tune = experiment.horizon, experiment.tune
    if tune is not None and tune.finalists is not None:  # else slow algorithms need a rate, too
        yield from (share for share in SHARES[:-1] if share * horizon.time >= LEAST * horizon.evaluate_every)
    yield SHARES[-1]


def trials_so_far(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return the runs of all trials up to now, those included that were too short."""
    last, runs = lasting(sweep, results), []
    for part in sweep.parts:
        name = part.experiment.name
        for share in _shares(part.experiment):
            if share <= last[name]:
                runs += trial_runs(replace(sweep, parts=(part,)), {name: share})
    return runs


def trial_runs(sweep: Sweep, shares: Mapping[str, float] | None = None) -> list[RunSpec]:
    """Return the runs of all trials; `shares` are those of `trials`."""
    from testbed.spec.expand import expand

    return [
        _holding_out(run, trial.tune.validation)
        for _, _, trial in trials(sweep, shares)
        if trial.tune is not None
        for run in expand(trial)
    ]


def _holding_out(run: RunSpec, share: float) -> RunSpec:
    return replace(run, workload=replace(run.workload, validation=share))


def missing_trials(sweep: Sweep, results: Path, again: bool = False) -> Work:
    """Return the trials that are missing, as far as is known; `again` is that of `missing_runs`."""
    return missing(trial_runs(sweep, lasting(sweep, results)), results, again, only_read=False)


def missing(runs: Sequence[RunSpec], results: Path, again: bool = False, only_read: bool = True) -> Work:
    """Return those of these trials that are missing. Those of version 0.1.0 run again, unless they are complete."""
    from testbed.record.run_dir import RunFolder

    earlier = [run for run in runs if judged_by_tests(RunFolder.of(results, run))]
    changed = missing_runs([_holding_out(run, 0.0) for run in earlier], results, again, only_read)
    if earlier and len(earlier) == len(runs) and not changed:
        return []
    known = {RunFolder.of(results, run) for run in earlier}
    if not again:
        ended = [run for run in runs if _diverged(run, results)]
        known |= {RunFolder.of(results, run) for run in ended if only_read or not _is_outdated(run, results)}
    left = missing_runs([run for run in runs if RunFolder.of(results, run) not in known], results, again, only_read)
    return [*left, *((run, RunFolder.of(results, run)) for run in earlier)]


def _diverged(run: RunSpec, results: Path) -> bool:
    """Whether this trial has ended because its rate is too high."""
    from testbed.record.run_dir import RunFolder

    folder = RunFolder.of(results, run)
    return _failed_by_divergence(folder) and folder.same_spec(run)


def _has_result(folder: RunFolder) -> bool:
    """Return whether a trial has finished or diverged; either tells how good its learning rate is."""
    return folder.done or _failed_by_divergence(folder)


def _failed_by_divergence(folder: RunFolder) -> bool:
    if (reason := folder.failure) is None:
        return False
    from testbed.workload.objective import DIVERGED  # imports much

    return bool(DIVERGED.search(reason))


def _is_outdated(run: RunSpec, results: Path) -> bool:
    """Whether the user has changed the algorithm, model, data or image since."""
    from testbed.engines.inputs import collect_user_inputs
    from testbed.record.provenance.collect import provenance_differences
    from testbed.record.run_dir import RunFolder

    return bool(provenance_differences(RunFolder.of(results, run).provenance(run), collect_user_inputs(run)))


def judged_by_tests(folder: RunFolder) -> bool:
    """Whether it holds a finished trial of version 0.1.0, whose spec has no held-out samples."""
    try:
        return folder.done and "\n  validation: " not in (folder.path / "spec.yaml").read_text()
    except (OSError, UnicodeDecodeError):
        return False


def try_out(trials: Work, results: Path, executor: Executor, listener: Listener, keep_going: bool) -> None:
    """Carry out trials. UserError if one fails, as the choice needs all of them; to diverge is no failure."""
    for engine in dict.fromkeys(run.engine for run, _ in trials):
        of_engine = [one for one in trials if one[0].engine == engine]
        if carry_out(of_engine, executor, listener, longest_first=True, keep_going=keep_going, has_result=_has_result):
            raise UserError("a trial of a learning rate failed; run it again, or remove that rate from `tune`")


def tried(sweep: Sweep, results: Path, shares: Mapping[str, float]) -> dict[str, Outcomes]:
    """Return all outcomes by experiment; `shares` are those of `trials`."""
    every: dict[str, Outcomes] = {}
    diverged = {(run.experiment, run.algorithm.label) for run in trial_runs(sweep, shares) if _diverged(run, results)}
    for name, rate, trial in trials(sweep, shares):
        mine = every.setdefault(name, {})
        whole = tuple(choice for choice in trial.algorithms if (trial.name, choice.label) not in diverged)
        outcomes = {choice.label: NOWHERE for choice in trial.algorithms if choice not in whole}
        if whole:
            found = complete_results(trial.model_copy(update={"algorithms": whole}), results, [])
            outcomes |= _outcomes(found, trial.horizon.horizon())
        for label, outcome in outcomes.items():
            mine.setdefault(label, {})[rate] = outcome
    return every


def _outcomes(found: Results, horizon: Horizon) -> dict[str, Tried]:
    """Return the outcome of each algorithm."""
    from testbed.analysis.measures.curves import score_steps
    from testbed.analysis.measures.milestones import run_times
    from testbed.spec.metric import METRICS

    metric = METRICS[horizon.metric]
    steps = score_steps(found.metrics, horizon.time, metric, horizon.score)
    times = run_times(found, steps, horizon.target, horizon.time, metric)
    arrivals = times.assign(time=times["time"].where(times["reached"], math.inf)).groupby("algorithm")
    scores = steps.groupby(["algorithm", "seed"])["score"].last().groupby("algorithm").mean()
    outcomes = {}
    for label, mine in arrivals:
        final = float(scores.get(label, math.nan))
        final = metric.if_missing if math.isnan(final) else final
        reached = int(mine["reached"].sum())
        outcomes[str(label)] = Tried(median(mine["time"]), reached, final if metric.rises else -final)
    return outcomes
