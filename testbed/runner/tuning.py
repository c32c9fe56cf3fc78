"""Tuning: a learning rate for each algorithm, chosen by the same rule for all before anything else runs.

Every algorithm tries every rate of the experiment's `tune`, with the same seeds, which no result uses. The rate whose
median run reaches the target first is chosen, or if none does, the one with the best final model. Each combination of a
matrix has rates of its own. If `tune` asks for finalists, only the algorithms that were fastest in these trials go on,
in each combination.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError, writing
from testbed.record.learning_rates import HOW, RATES
from testbed.runner.planning import refuse_other
from testbed.runner.tuning_trials import NOWHERE, Tried, judged_by_tests, missing, so_far, trial_runs, tried
from testbed.spec.parsing.diagnostics import SpecError

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)


def refuse_foreign(sweep: Sweep, results: Path) -> None:
    """Raise UserError if finished runs belong to another file, whatever the rates, before any trial runs."""
    refuse_other(with_earlier_rates(sweep, results), results)


def with_earlier_rates(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return all runs. Where trials choose the rate, it is the one with which a run has finished before, if it has."""
    from testbed.record.run_dir import RunFolder
    from testbed.spec.spec_yaml import read_spec_yaml

    there, with_trials = [], {part.experiment.name for part in sweep.parts if part.experiment.tune is not None}
    for run in sweep.runs:
        folder = RunFolder.of(results, run)
        if run.experiment in with_trials and folder.done and not folder.same_spec(run):
            with suppress(OSError, ValueError, SpecError):
                made = read_spec_yaml((folder.path / "spec.yaml").read_text())
                run = replace(run, workload=replace(run.workload, lr=made.workload.lr))
        there.append(run)
    return there


def tuned(sweep: Sweep, results: Path) -> Sweep:
    """Return the sweep with the best rate for each algorithm. UserError if trials are missing or damaged.

    If the trials are those of version 0.1.0, its `tune` holds out nothing, and a warning is logged.
    """
    from testbed.record.run_dir import RunFolder

    if all(part.experiment.tune is None for part in sweep.parts):
        return sweep
    shares, outcomes, parts = {}, {}, []
    for part in sweep.parts:
        if part.experiment.tune is not None:
            name, one = part.experiment.name, replace(sweep, parts=(part,))
            shares[name], known = so_far(one, results)
            if left := missing(trial_runs(one, shares), results):
                for _, folder in left:
                    if folder.done and (damage := folder.find_damage()):
                        raise UserError(f"{damage}; run the experiment again to repeat that trial")
                raise UserError(f"the learning rates of {sweep.name} have not all been tried; run the experiment first")
            outcomes[name] = known or tried(one, results, shares)[name]
    by_tests = any(judged_by_tests(RunFolder.of(results, run)) for run in trial_runs(sweep, shares))
    if by_tests:
        problem = f"{sweep.name}: an earlier version chose these learning rates by the test samples that are reported"
        log.warning("%s; to choose them on held-out training samples, use another --results folder", problem)
    for part in sweep.parts:
        if (tune := part.experiment.tune) is None:
            parts.append(part)
            continue
        rates = _rates_of_finalists(outcomes[part.experiment.name], tune.finalists, part.experiment.controls)
        choices = tuple(
            replace(one, lr=rates.get(one.label))
            for one in part.experiment.algorithms
            if one.programs or one.label in rates  # programs have no rate
        )
        changes: dict[str, object] = {"algorithms": choices}
        if by_tests:
            changes["tune"] = tune.model_copy(update={"validation": 0.0})
        parts.append(replace(part, experiment=part.experiment.model_copy(update=changes)))
    return replace(sweep, parts=tuple(parts))


def as_many_as_go_on(sweep: Sweep) -> Sweep:
    """Return the sweep with as many algorithms as its trials let go on: the first ones, as nobody knows yet which."""
    parts = []
    for part in sweep.parts:
        tune, choices = part.experiment.tune, part.experiment.algorithms
        if tune is not None and tune.finalists is not None:
            first = [choice for choice in choices if not choice.programs and not choice.is_control][: tune.finalists]
            some = tuple(choice for choice in choices if choice.programs or choice.is_control or choice in first)
            part = replace(part, experiment=part.experiment.model_copy(update={"algorithms": some}))
        parts.append(part)
    return replace(sweep, parts=tuple(parts))


def keep_rates(sweep: Sweep, results: Path) -> None:
    """Write the rates of a tuned sweep, and how they were chosen, beside its results. UserError if that fails."""
    every = [part.experiment for part in sweep.parts if part.experiment.tune is not None]
    if not every:
        return
    rates = {one.name: {choice.label: choice.lr for choice in one.algorithms if choice.lr} for one in every}
    how = {one.name: one.tune.model_dump() for one in every if one.tune is not None}
    for path, content in {results / sweep.name / RATES: rates, results / sweep.name / HOW: how}.items():
        with writing():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(json.dumps(content, indent=1) + "\n")


def _rates_of_finalists(
    outcomes: Mapping[str, Mapping[float, Tried]], number: int | None, controls: Sequence[str] = ()
) -> dict[str, float]:
    """Return the best rate of each algorithm, or only of the `number` that were fastest with theirs.

    Who diverges with every rate is not among these, unless all do. `controls` are kept and not counted.
    """
    rates = {label: best(of_rates) for label, of_rates in outcomes.items()}
    if number is None:
        return rates
    candidates = [label for label in rates if label not in controls]
    able = [label for label in candidates if outcomes[label][rates[label]] != NOWHERE] or candidates
    ranked = sorted(able, key=lambda label: outcomes[label][rates[label]].rank)
    return {label: rates[label] for label in (*ranked[:number], *controls)}


def best(outcomes: Mapping[float, Tried]) -> float:
    """Return the rate with the shortest median time to target; ties go to more runs that reach it, then the score."""
    return min(outcomes, key=lambda rate: outcomes[rate].rank)
