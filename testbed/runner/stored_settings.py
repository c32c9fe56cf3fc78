"""Comparison of the settings of stored runs with those of an experiment."""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from testbed.analysis.algorithm_names import format_algorithm
from testbed.errors import skip_if_read_only
from testbed.listing import join_names
from testbed.record.run_dir import RunDir
from testbed.runner.tuner.tuning import restore_tuned
from testbed.spec.loader.expand import expand
from testbed.spec.loader.matrix import format_cell_name
from testbed.spec.parsing.diagnostics import SpecError
lazy from testbed.record.results import find_run_keys
lazy from testbed.spec.loader.experiment import Experiment
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.spec.run import AlgorithmConfig, RunSpec

Changes = dict[Path, list[str]]
"""The changed settings of each finished run, by directory; an empty list if the run is not affected."""
UNMASKED_NAME = "an earlier version named a directory of these results after a credential"


def list_unmasked_runs(sweep: Sweep, results: Path) -> list[Path]:
    """Return the stored runs of a sweep whose directory is named after a credential."""
    paths: list[Path] = []
    for config in (sweep.whole or sweep).configs:
        if config.unmasked_values not in ({}, config.values):
            directory = results / sweep.name / format_cell_name(config.unmasked_values)
            if os.path.isdir(directory):  # unlike `Path.is_dir`, it accepts a name that is too long
                paths += directory.glob("*/seed=*")
    return paths


def compare_runs(experiment: Experiment, results: Path) -> Changes:
    """Compare each finished run of a configuration, including seeds and algorithms that the file no longer lists."""
    stored = _iter_stored_runs(experiment, results)
    return {run_dir.path: find_changed_settings(run, run_dir, experiment) for run, run_dir in stored}


def update_inert_settings(sweep: Sweep, results: Path) -> None:
    """Give the finished runs those settings of the experiment that would not have changed them."""
    for config in sweep.configs:
        for run, run_dir in _iter_stored_runs(config.experiment, results):
            with skip_if_read_only(), suppress(SpecError, UnicodeDecodeError):  # damage is reported when runs are read
                run_dir.spec.update_inert_settings(run)


def _iter_stored_runs(experiment: Experiment, results: Path) -> Iterator[tuple[RunSpec, RunDir]]:
    """Yield the directory of each finished run, after the spec that the experiment gives it."""
    root = results / experiment.name
    seeds: dict[str, list[int]] = {}
    for label, seed in sorted(find_run_keys(root)):
        if RunDir(root / label / f"seed={seed}").done:
            seeds.setdefault(label, []).append(seed)
    configs = {config.label: config for config in experiment.algorithms}
    for label, own_seeds in seeds.items():
        config = configs.get(label) or _read_algorithm(RunDir(root / label / f"seed={own_seeds[0]}"))
        config = replace(config or experiment.algorithms[0], label=label, max_seeds=None)
        for run in expand(experiment.model_copy(update={"algorithms": (config,), "seeds": tuple(own_seeds)})):
            yield run, RunDir.for_run(results, run)


def find_changed_settings(run: RunSpec, run_dir: RunDir, experiment: Experiment) -> list[str]:
    """Return the settings in which a stored run differs, other than those that tuning chooses."""
    changes = run_dir.spec.find_conflicts(run)
    if changes and experiment.tune and (stored := run_dir.spec.read()):
        return run_dir.spec.find_conflicts(restore_tuned(run, stored, experiment.searches.get(run.algorithm.label)))
    return changes


def _read_algorithm(run_dir: RunDir) -> AlgorithmConfig | None:
    stored = run_dir.spec.read()
    return None if stored is None else stored.algorithm


def explain_fair_change(sweep: Sweep, results: Path) -> str:
    """Return a sentence on how `fair` changes a setting of stored runs that the file does not state, or ""."""
    return _explain_graph_change(sweep, results) or _explain_weighting_change(sweep, results)


def _explain_weighting_change(sweep: Sweep, results: Path) -> str:
    for config in (sweep.whole or sweep).configs:
        experiment = config.experiment
        if not experiment.fair:
            continue
        for run in expand(experiment):
            run_dir = RunDir.for_run(results, run)
            stored = run_dir.spec.read() if run_dir.done else None
            if stored and stored.workload.weighting not in ("", run.workload.weighting):
                remedy = f'to keep the earlier one, set "weighting: {stored.workload.weighting}" in workload'
                return f'Unless the file sets the weighting, "fair" chooses one that suits all algorithms; {remedy}'
    return ""


def _explain_graph_change(sweep: Sweep, results: Path) -> str:
    """Return a sentence on how `fair` changes the graph of stored runs without an edit of their entry, or ""."""
    for config in (sweep.whole or sweep).configs:
        experiment = config.experiment
        if not experiment.fair:
            continue
        gossiping = [entry for entry in experiment.algorithms if entry.traits.graph]
        for entry in gossiping:
            marker = min((results / experiment.name / entry.label).glob("seed=*/DONE"), default=None)
            stored = _read_algorithm(RunDir(marker.parent)) if marker else None
            if stored is None or stored.hyper.get("graph") == entry.hyper.get("graph"):
                continue
            name = format_algorithm([entry])
            remedy = f'to keep the earlier one, set "graph" for {entry.label}'
            if entry.label in experiment.aligned:
                others = join_names([format_algorithm([other]) for other in gossiping if other is not entry])
                return f'"fair" gives {name} the same graph as {others}; {remedy}'
            if "graph" not in entry.hyper:
                return f'"fair" leaves {name} its default graph, as no other algorithm needs another; {remedy}'
    return ""
