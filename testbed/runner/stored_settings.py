"""Comparison of the settings of stored runs with those of an experiment."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.record.run_dir import RunDir
from testbed.runner.tuner.tuning import restore_tuned
from testbed.spec.loader.expand import expand

if TYPE_CHECKING:
    from testbed.spec.loader.experiment import Experiment
    from testbed.spec.run import AlgorithmConfig, RunSpec

Changes = dict[Path, list[str]]
"""The changed settings of each finished run, by directory; an empty list if the run is not affected."""


def compare_runs(experiment: Experiment, results: Path) -> Changes:
    """Compare each finished run of a configuration, including seeds and algorithms that the file no longer lists."""
    from testbed.record.results import find_run_keys

    root = results / experiment.name
    seeds: dict[str, list[int]] = {}
    for label, seed in sorted(find_run_keys(root)):
        if RunDir(root / label / f"seed={seed}").done:
            seeds.setdefault(label, []).append(seed)
    configs = {config.label: config for config in experiment.algorithms}
    changes: Changes = {}
    for label, own_seeds in seeds.items():
        config = configs.get(label) or _read_algorithm(RunDir(root / label / f"seed={own_seeds[0]}"))
        config = replace(config or experiment.algorithms[0], label=label, max_seeds=None)
        for run in expand(experiment.model_copy(update={"algorithms": (config,), "seeds": tuple(own_seeds)})):
            run_dir = RunDir.for_run(results, run)
            changes[run_dir.path] = find_changed_settings(run, run_dir, experiment)
    return changes


def find_changed_settings(run: RunSpec, run_dir: RunDir, experiment: Experiment) -> list[str]:
    """Return the settings in which a stored run differs, other than those that tuning chooses."""
    changes = run_dir.spec.find_conflicts(run)
    if changes and experiment.tune and (stored := run_dir.spec.read()):
        return run_dir.spec.find_conflicts(restore_tuned(run, stored, experiment.searches.get(run.algorithm.label)))
    return changes


def _read_algorithm(run_dir: RunDir) -> AlgorithmConfig | None:
    stored = run_dir.spec.read()
    return None if stored is None else stored.algorithm
