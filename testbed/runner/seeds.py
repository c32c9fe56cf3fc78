"""The seeds of each algorithm: storing them with the results, and adding seeds under `seeds: auto`."""

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import count, islice
from pathlib import Path

from testbed.errors import skip_if_read_only
from testbed.record.annotations.seed_plan import SeedPlan, read_seed_plan, write_seed_plan
from testbed.record.run_dir import RunDir
from testbed.runner.reuse.staleness import find_missing_or_stale
from testbed.spec.sections.seeds import MIN_AUTO_SEEDS, AutoSeeds
lazy from testbed.analysis.comparison import Comparison
lazy from testbed.analysis.measures.inference.contenders import choose_seed_counts
lazy from testbed.analysis.measures.run_times import get_lead_resolution
lazy from testbed.record.results import find_run_keys
lazy from testbed.runner.reporting.stored_runs import load_runs
lazy from testbed.spec.loader.expand import expand
lazy from testbed.spec.loader.experiment import Experiment
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.spec.run import RunSpec

log = logging.getLogger(__name__)
DECIDING_TABLES = ("metrics", "links", "notes", "spans")
"""The tables that determine when a run reached the target or ended."""


def record_seeds(sweep: Sweep, results: Path) -> None:
    """Store each algorithm's seeds, so that a results directory can be read without its experiment file."""
    for config in sweep.configs:
        experiment = config.experiment
        root = results / experiment.name
        stored = read_seed_plan(root)
        seeds = {entry.label: experiment.get_seeds(entry) for entry in experiment.algorithms}
        if experiment.stopping_rule:
            plan = SeedPlan(stored.seeds | seeds, experiment.stopping_rule)
        elif stored.rule and any(set(added) - set(seeds.get(label, ())) for label, added in stored.seeds.items()):
            plan = replace(stored, is_current=False)  # the directory still holds runs that the rule chose
        else:
            others = {label: own for label, own in stored.seeds.items() if label not in seeds}
            limited = {entry.label: seeds[entry.label] for entry in experiment.algorithms if entry.max_seeds}
            plan = SeedPlan(others | limited)
        if plan != stored:
            with skip_if_read_only():
                write_seed_plan(root, plan)


def restore_seeds(sweep: Sweep, results: Path) -> Sweep:
    """Give each experiment with `seeds: auto` the seeds that were chosen earlier, and those of other finished runs."""
    return _map_auto(sweep, lambda experiment: _restore_seeds(experiment, results / experiment.name))


def restore_rule(sweep: Sweep, results: Path) -> Sweep:
    """Apply `seeds: auto` to each experiment that last ran with it, although its file has fixed seeds."""
    configs = []
    for config in sweep.configs:
        experiment = config.experiment
        plan = read_seed_plan(results / experiment.name)
        if plan.rule and plan.is_current and not experiment.stopping_rule:
            experiment = experiment.model_copy(update={"seeds": AutoSeeds.build(experiment.seeds, plan.rule, {})})
        configs.append(replace(config, experiment=experiment))
    return restore_seeds(replace(sweep, configs=tuple(configs)), results)


def add_seeds(sweep: Sweep, results: Path, rerun_stale: bool = False) -> Sweep:
    """Add the next seeds to each experiment with `seeds: auto` whose runs have all finished without settling it."""
    return _map_auto(sweep, lambda experiment: _add_seeds(experiment, results, rerun_stale))


def _map_auto(sweep: Sweep, change: Callable[[Experiment], Experiment]) -> Sweep:
    if not sweep.has_auto_seeds:
        return sweep
    configs = [
        replace(config, experiment=change(config.experiment)) if config.experiment.stopping_rule else config
        for config in sweep.configs
    ]
    return replace(sweep, configs=tuple(configs))


def _restore_seeds(experiment: Experiment, root: Path) -> Experiment:
    assert experiment.stopping_rule is not None
    plan = read_seed_plan(root)
    planned = plan.seeds if plan.rule else {}
    finished: dict[str, set[int]] = {entry.label: set() for entry in experiment.algorithms}
    for label, seed in find_run_keys(root):
        if label in finished and RunDir(root / label / f"seed={seed}").done:
            finished[label].add(seed)
    order = [*max(planned.values(), key=len, default=()), *sorted(set[int]().union(*finished.values()))]
    order = [seed for seed in dict.fromkeys(order) if seed not in _get_tuning_seeds(experiment)]
    counts = {}
    for label, seeds in finished.items():
        num_planned = min(len(planned.get(label, ())), experiment.stopping_rule.max_seeds)
        num_finished = max((index + 1 for index, seed in enumerate(order) if seed in seeds), default=0)
        counts[label] = max(MIN_AUTO_SEEDS, num_planned, num_finished)
    return _set_seeds(experiment, order, counts)


def _add_seeds(experiment: Experiment, results: Path, rerun_stale: bool) -> Experiment:
    runs = expand(experiment)
    for run in runs:
        run_dir = RunDir.for_run(results, run)
        if not run_dir.done or run_dir.spec.find_conflicts(run):
            return experiment
    if find_missing_or_stale(runs, results, rerun_stale, quiet=True):  # the plan announces all reruns at once
        return experiment
    records = load_runs(results, experiment.name, runs, {}, experiment.stopping_rule, DECIDING_TABLES)
    counts = {entry.label: len(experiment.get_seeds(entry)) for entry in experiment.algorithms}
    if records.done["algorithm"].value_counts().to_dict() != counts:  # unreadable or not poolable, as reported later
        return experiment
    ranked = [row for row in Comparison(records).ranking.values() if row.is_ranked]
    limits = {entry.label: entry.max_seeds for entry in experiment.algorithms if entry.max_seeds}
    resolution = get_lead_resolution(records, ranked)
    return _set_seeds(experiment, experiment.seeds, counts | choose_seed_counts(ranked, resolution, limits))


def _set_seeds(experiment: Experiment, order: Sequence[int], counts: Mapping[str, int]) -> Experiment:
    """Give each algorithm its number of seeds: first those in `order`, and then the smallest unused ones."""
    assert experiment.stopping_rule is not None
    used = {*order, *_get_tuning_seeds(experiment)}
    total = max(counts.values())
    seeds = [*order, *islice((seed for seed in count(1) if seed not in used), total)][:total]
    return experiment.model_copy(update={"seeds": AutoSeeds.build(seeds, experiment.stopping_rule, counts)})


def _get_tuning_seeds(experiment: Experiment) -> Sequence[int]:
    return experiment.tune.seeds if experiment.tune else ()


def log_added_seeds(sweep: Sweep, runs: Sequence[RunSpec]) -> None:
    """Say why more runs follow."""
    if sweep.has_matrix:
        subject = f"{len({run.experiment for run in runs})} of {len(sweep.configs)} configurations"
    else:
        subject = ", ".join(dict.fromkeys(run.algorithm.label for run in runs))
    log.info("the result is not settled yet; adding seeds for %s", subject)
