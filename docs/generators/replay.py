"""The replay of one seed of a published study, which shows whether today's code still gives its results."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from tabulate import tabulate

from docs.generators.changes import hash_configs, list_setting_changes, read_sweep
from docs.generators.published import DIGITS, Publication
from docs.generators.publishing import summarise_target
from docs.generators.trajectories import describe_software, hash_trajectories, name_run
from docs.generators.versions import format_versions
from testbed.analysis.comparison import summarise
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.errors import UserError
from testbed.listing import format_count, join_names
from testbed.node.algorithm_loader import build_catalogue
from testbed.record.run_dir import RunDir
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, run_experiment
from testbed.runner.loading import select_configs
from testbed.runner.reuse.finished_runs import load_complete_results
from testbed.spec.catalogue import Context
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.sweep import Sweep, SweepConfig
from testbed.spec.run import AlgorithmConfig
from testbed.spec.search.planning import apply_point
from testbed.spec.sections.algorithms import add_traits
from testbed.spec.sections.entry_training import TrainingResolver
from testbed.spec.sections.tune import LR

TOLERANCE = 10.0 ** (1 - DIGITS)
"""Relative tolerance, which covers only the rounding of stored numbers."""

type Values = dict[tuple[str, str], float | str]
"""Numbers and digests, by algorithm label and quantity."""


@dataclass(frozen=True)
class Replay:
    """The values that a summary stores for one seed of one configuration, and those of its new runs."""

    title: str
    versions: Sequence[str]
    """The versions that produced the summary."""
    published: Values
    replayed: Values
    remarks: Sequence[str] = ()
    """Known changes that may explain a difference."""

    def matches(self, key: tuple[str, str]) -> bool:
        """Return whether a published value was reproduced."""
        old = self.published[key]
        new = self.replayed.get(key)
        if new is None or isinstance(old, str) or isinstance(new, str):
            return old == new
        if math.isnan(old):  # the run diverged
            return math.isnan(new)
        return math.isclose(old, new, rel_tol=TOLERANCE)

    @property
    def differing_runs(self) -> list[str]:
        """Labels of the algorithms that have any other value."""
        return list(dict.fromkeys(key[0] for key in self.published if not self.matches(key)))


def replay(publication: Publication, root: Path, only: Sequence[str] = (), seed: int | None = None) -> Replay:
    """Run one seed of a study's headline configuration with the published tuned settings, in a temporary directory.

    Args:
        publication: The study.
        root: The directory to which its file is relative.
        only: Selections of configurations and algorithms, as for `testbed run --only`.
        seed: A published seed; by default, the first.

    Raises:
        UserError: If the summary lacks the selection or the seed, or a run cannot start or fails.
    """
    sweep = read_sweep(publication, root)
    remarks = list_setting_changes(publication, sweep, root)
    config, stored = choose_headline(publication, sweep, root, only)
    if seed is None:
        seed = min(seed for row in stored.algorithms for seed in row.times)
    experiment = _build_experiment(publication, config.experiment, stored, seed)
    sweep = Sweep(sweep.name, (replace(config, experiment=experiment),), sweep.name, estimate_scaling=False)

    published = dict(_iter_values(stored, seed))
    for other in publication.other_targets.values():
        published.update(_iter_times(_get_summary(other, stored.experiment), seed))
    published.update(_iter_digests(publication.trajectories, sweep))
    labels = {entry.label for entry in experiment.algorithms}
    published = {key: value for key, value in published.items() if key[0] in labels}
    if not published:
        raise UserError(f"{stored.experiment}: the summary has no values for seed {seed}; choose another with --seed")

    with TemporaryDirectory(prefix="wan-testbed-replay-") as directory:
        results = Path(directory)
        run_experiment(sweep, results, ExecutionOptions(report=False, quiet=True), Listener())
        replayed = _measure(publication, sweep, results)
        software = describe_software(RunDir.for_run(results, sweep.runs[0]))
    if publication.software and software != publication.software:
        remarks.append(f"the study used {publication.software}; the replay used {software}")
    axes = [f"{axis}={value}" for axis, value in config.values.items()]
    title = ", ".join([publication.sweep.name, *axes, f"seed {seed}"])
    return Replay(title, publication.versions, published, replayed, remarks)


def choose_headline(
    publication: Publication, sweep: Sweep, root: Path, only: Sequence[str] = ()
) -> tuple[SweepConfig, Summary]:
    """Return the selected configuration that reaches its target first, and its published summary.

    Raises:
        UserError: If the selection is invalid, or the summary has none of its configurations.
    """
    digests = hash_configs(sweep, root)
    names = {digest: name for name, digest in publication.digests.items()}
    candidates = []
    for config in select_configs(sweep, only).configs:
        name = config.experiment.name
        if name not in publication.digests:  # a respelled axis renames it
            name = names.get(digests[name], "")
        if name:
            candidates.append((config, _get_summary(publication.sweep, name)))
    if not candidates:
        published = join_names(list(publication.digests))
        raise UserError(f"{publication.file}: no selected configuration was published; the summary has {published}")
    return min(candidates, key=lambda candidate: _get_best_time(candidate[1]))


def _get_summary(sweep: SweepSummary, experiment: str) -> Summary:
    (summary,) = (summary for _, summary in sweep.configs if summary.experiment == experiment)
    return summary


def _get_best_time(summary: Summary) -> float:
    return min(row.time.value for row in summary.ranked or summary.algorithms)


def _build_experiment(publication: Publication, experiment: Experiment, stored: Summary, seed: int) -> Experiment:
    """Return an experiment without a search, which has only the algorithms that ran with a seed."""
    labels = {row.algorithm for row in stored.algorithms if seed in row.times}
    entries = [entry for entry in experiment.algorithms if entry.label in labels]
    if not entries:
        runs = [f"{row.algorithm} ({', '.join(map(str, row.times))})" for row in stored.algorithms]
        problem = f"{stored.experiment}: no selected algorithm was published with seed {seed}"
        raise UserError(f"{problem}; choose from {join_names(runs)}")
    if experiment.tune is not None:
        entries = [_apply_tuning(publication, experiment, stored, entry) for entry in entries]
    without_searches = experiment.select_algorithms(())
    return without_searches.model_copy(update={"algorithms": tuple(entries), "seeds": (seed,), "tune": None})


def _apply_tuning(
    publication: Publication, experiment: Experiment, stored: Summary, entry: AlgorithmConfig
) -> AlgorithmConfig:
    """Return an entry with its published settings, as the tuner would have passed it on."""
    if entry.programs:
        return entry
    if not publication.selections:  # a grid chooses only the learning rate
        index = [summary.experiment for _, summary in publication.sweep.configs].index(stored.experiment)
        return apply_point(entry, {LR: publication.sweep.learning_rates[index][entry.label]})
    network = experiment.network.network
    context = Context(build_catalogue(), num_workers=len(network.workers))
    schema = context.catalogue.lookup(entry)
    tuned = apply_point(entry, publication.selections[stored.experiment][entry.label].settings)
    return TrainingResolver(experiment.workload, context).resolve_trial(add_traits(tuned, schema, network), schema)


def _measure(publication: Publication, sweep: Sweep, results: Path) -> Values:
    """Return the values of the runs, all of which must have finished."""
    for run in sweep.runs:
        run_dir = RunDir.for_run(results, run)
        if not run_dir.done:
            problem = f"{run.algorithm.label} failed, so there is nothing to compare: {run_dir.error_message}"
            raise UserError(f"{problem}\nTo keep its logs, run: {publication.command}")
    (seed,) = sweep.first.seeds
    values = dict(_iter_values(summarise(load_complete_results(sweep.first, results)), seed))
    for target in publication.other_targets:
        ((_, summary),) = summarise_target(sweep, results, target).configs
        values.update(_iter_times(summary, seed))
    if publication.trajectories:
        values.update(_iter_digests(hash_trajectories(sweep.runs, results), sweep))
    return values


def _iter_values(summary: Summary, seed: int) -> Iterator[tuple[tuple[str, str], float | str]]:
    if summary.has_target:
        yield from _iter_times(summary, seed)
    for row in summary.algorithms:
        for quantity, by_seed in {"final score": row.finals, "seconds per epoch": row.epoch_times}.items():
            if seed in by_seed:
                yield (row.algorithm, quantity), by_seed[seed]


def _iter_times(summary: Summary, seed: int) -> Iterator[tuple[tuple[str, str], float]]:
    for row in summary.algorithms:
        if seed in row.times:
            yield (row.algorithm, f"seconds to {summary.goal}"), row.times[seed]


def _iter_digests(digests: Mapping[str, Mapping[str, str]], sweep: Sweep) -> Iterator[tuple[tuple[str, str], str]]:
    for run in sweep.runs:
        for table, digest in digests.get(name_run(run), {}).items():
            yield (run.algorithm.label, f"digest of {table}"), digest


def format_replay(result: Replay) -> str:
    """State whether the runs match, and then list every compared value."""
    runs = format_count(len({label for label, _ in result.published}), "run")
    summary = f"the summary of {format_versions(result.versions)}"
    if result.differing_runs:
        lines = [f"{result.title}: differs from {summary} in {len(result.differing_runs)} of {runs}."]
        lines += [f"Possible cause: {remark}." for remark in result.remarks]
    else:
        lines = [f"{result.title}: matches {summary} in {runs}."]
    rows = []
    for key in sorted(result.published):
        values = [_format_value(source.get(key)) for source in (result.published, result.replayed)]
        rows.append([*key, *values, "" if result.matches(key) else "differs"])
    table = tabulate(rows, ["Algorithm", "Quantity", "Published", "Replayed", ""], "plain", disable_numparse=True)
    return "\n".join([*lines, "", table])


def _format_value(value: float | str | None) -> str:
    if value is None:
        return "missing"
    if isinstance(value, str):
        return value
    return f"{value:.{DIGITS}g}"
