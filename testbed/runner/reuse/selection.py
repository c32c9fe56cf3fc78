"""The rules by which commands select the stored runs that outputs compare.

A command adds its runs to the selection. After an edit of the file, only the runs that the file lists stay selected,
with those of other files that share its name. Runs that can no longer be compared with those of the file also leave the
selection. No run leaves the disk.
"""

import logging
import os
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError, skip_if_read_only
from testbed.listing import format_count
from testbed.record.annotations.selection import (
    FileSelection,
    Selection,
    list_config_dirs,
    list_planned_dirs,
    read_selection,
    write_selection,
)
from testbed.record.provenance.experiment_file import locate_source, read_sections, read_source_path, salt_sections
from testbed.record.results import find_run_keys, find_selected_keys
from testbed.record.run_dir import RunDir
from testbed.runner.loading import match_stored_axes, read_experiment
from testbed.runner.reuse.finished_runs import list_expected_runs
from testbed.runner.reuse.staleness import is_up_to_date
from testbed.runner.stored_settings import compare_runs
from testbed.usercode.credentials import are_different

if TYPE_CHECKING:
    from testbed.spec.loader.experiment import Experiment
    from testbed.spec.loader.sweep import Sweep, SweepConfig
    from testbed.spec.run import RunSpec

log = logging.getLogger(__name__)
type Keys = set[tuple[str, int]]
"""The label and seed of some runs in one directory."""


def find_edits(sweep: Sweep, results: Path) -> set[str]:
    """Return the top-level keys of the file that have changed since it last selected runs."""
    own, _ = _read_files(sweep, results)
    if sweep.source is None or own is None:
        return set()
    stored = own.sections
    current = sweep.source.sections
    return {key for key in {*stored, *current} if are_different(stored.get(key, ""), current.get(key, ""))}


def find_accumulated(sweep: Sweep, results: Path) -> dict[Path, Keys]:
    """Return the selected runs, by directory, that a command compares in addition to its own."""
    if not sweep.is_whole_file or not _is_recorded(results / sweep.name) or find_edits(sweep, results):
        return {}
    return _find_other_runs(sweep, results)


def list_other_runs(sweep: Sweep, results: Path) -> set[Path] | None:
    """Return the finished runs that are selected besides a command's own, or None if they cannot all be compared."""
    configs = _locate_configs(sweep, results)
    runs: set[Path] = set()
    for path, keys in _find_other_runs(sweep, results).items():
        finished = {key for key in keys if _get_run_dir(path, *key).done}
        if finished and path in configs:
            changes = compare_runs(configs[path].experiment, results)
            if any(changes.get(_get_run_dir(path, *key).path) for key in finished):
                return None
        runs.update(_get_run_dir(path, *key).path for key in finished)
    return runs


def list_whole_runs(sweep: Sweep, results: Path) -> set[Path]:
    """Return the directories of the runs that a command would have without `--only`."""
    runs = {path: _get_keys(config) for path, config in _locate_configs(sweep, results).items()}
    whole = _locate_configs(sweep.whole.assume_finalists(), results) if sweep.whole else {}
    for path, config in whole.items():
        experiment = config.experiment
        keys = _get_keys(config)
        if experiment.stopping_rule or (experiment.tune and experiment.tune.finalists):
            # The testbed chooses the seeds or the finalists. So the stored runs stand for the algorithms that have
            # started, and the first seeds for as many further algorithms as the experiment will have.
            present = {label for label, _ in find_selected_keys(path) | runs.get(path, set())}
            absent = [entry.label for entry in experiment.algorithms if entry.label not in present]
            num_absent = max(0, len(experiment.algorithms) - len(present))
            keys = {(label, seed) for label, seed in keys if label in absent[:num_absent]} | find_selected_keys(path)
        runs.setdefault(path, set()).update(keys)
    return {_get_run_dir(path, *key).path for path, keys in runs.items() for key in keys}


def record_selection(sweep: Sweep, results: Path, is_edited: bool, pending: Collection[RunSpec] = ()) -> None:
    """Select the runs of a command, and deselect those that no longer apply.

    Args:
        sweep: The tuned experiment, with all its seeds.
        results: Root directory of all results.
        is_edited: Whether the file has changed since it last selected runs.
        pending: The runs that the command is about to execute.
    """
    root = results / sweep.name
    configs = _locate_configs(sweep, results)
    directories = dict.fromkeys([*configs, *list_planned_dirs(root), root])
    if not is_edited and not _is_recorded(root):
        # Earlier versions did not record whether a run was accumulated, or removed from the file.
        has_others = any(find_run_keys(path) - _get_keys(configs.get(path)) for path in directories)
        if has_others:
            return

    others = _find_other_runs(sweep, results)
    own, files = _read_files(sweep, results)
    own_runs = _name_runs(root, {path: _get_keys(config) for path, config in configs.items()})
    if is_edited:
        own_runs |= _name_runs(root, _keep_listed(others, sweep, results))
        kept = own_runs.union(*(file.runs for file in files.values()))
        others = {path: {key for key in keys if _name_run(root, path, key) in kept} for path, keys in others.items()}
    elif own is not None:
        own_runs.update(own.runs)
    if sweep.source:
        others = _drop_outdated(others, pending, results)
    listed = _assign_listed(sweep, results, directories, is_edited)
    with skip_if_read_only():
        num_deselected = 0
        for path in directories:
            selection = _build_selection(path, configs.get(path), others.get(path, set()), _is_whole(sweep))
            deselected = selection.omitted_runs - read_selection(path).omitted_runs
            num_deselected += sum(_get_run_dir(path, *key).done for key in deselected)
            write_selection(path, replace(selection, listed=tuple(listed[path])))
        selection = read_selection(root)
        sections = selection.sections or {}
        if sweep.source:
            sections = salt_sections(root, sweep.source)
            files[locate_source(root, sweep.source)] = FileSelection(sections, tuple(sorted(own_runs)))
        write_selection(root, replace(selection, sections=sections, files=files))
        if num_deselected:
            runs = format_count(num_deselected, "stored run")
            log.info("The comparison now omits %s; testbed.load(%r, all_runs=True) compares all.", runs, str(root))


def record_added_runs(sweep: Sweep, results: Path) -> None:
    """Mark stored results as partial if the sweep has further runs, which cannot be selected until it is tuned."""
    root = results / sweep.name
    has_finalists = any(config.experiment.tune and config.experiment.tune.finalists for config in sweep.configs)
    if has_finalists or not _is_recorded(root):  # new finalists replace runs, and add none
        return
    listed = _assign_listed(sweep, results, [*list_planned_dirs(root), root], is_edited=False)
    with skip_if_read_only():
        for path, names in listed.items():
            selection = read_selection(path)
            write_selection(path, replace(selection, listed=tuple(sorted({*selection.listed, *names}))))


def _assign_listed(
    sweep: Sweep, results: Path, directories: Collection[Path], is_edited: bool
) -> dict[Path, list[str]]:
    """Return `Selection.listed` for each directory."""
    runs = set()
    if sweep.is_whole_file or sweep.only:
        runs = list_whole_runs(sweep, results)
    elif not is_edited:  # `--set` does not complete the file's experiment
        runs = {path / name for path in directories for name in read_selection(path).listed}
    listed: dict[Path, list[str]] = {path: [] for path in directories}
    for run in sorted(runs):
        directory = run.parents[1] if run.parents[1] in directories else results / sweep.name
        listed[directory].append(os.path.relpath(run, directory))
    return listed


def _read_files(sweep: Sweep, results: Path) -> tuple[FileSelection | None, dict[str, FileSelection]]:
    """Return what the sweep's file has selected, if anything, and what the other files have."""
    root = results / sweep.name
    selection = read_selection(root)
    files = dict(selection.files or {})
    if not files and (sections := selection.sections or read_sections(root)):  # earlier versions recorded one file
        runs = _name_runs(root, {path: find_selected_keys(path) for path in (root, *list_config_dirs(root))})
        files[read_source_path(root)] = FileSelection(sections, tuple(sorted(runs)))
    if sweep.source is None:
        return None, files

    location = locate_source(root, sweep.source)
    missing = [path for path in files if not os.path.isfile(os.path.normpath(root.resolve() / path))]
    if location not in files and missing:  # the file was renamed or moved
        location = next((path for path in missing if Path(path).name == sweep.source.path.name), missing[-1])
    others = {path: file for path, file in files.items() if path != location and path not in missing}
    return files.get(location), others


def _name_runs(root: Path, runs: dict[Path, Keys]) -> set[str]:
    return {_name_run(root, path, key) for path, keys in runs.items() for key in keys}


def _name_run(root: Path, directory: Path, key: tuple[str, int]) -> str:
    return os.path.relpath(_get_run_dir(directory, *key).path, root)


def _is_whole(sweep: Sweep) -> bool:
    """Return whether a command has all of its experiment: a file as it was written, or one defined in Python."""
    return sweep.is_whole_file or (sweep.source is None and not sweep.only)


def _is_recorded(root: Path) -> bool:
    return read_selection(root).sections is not None


def _locate_configs(sweep: Sweep, results: Path) -> dict[Path, SweepConfig]:
    return {results / config.experiment.name: config for config in sweep.configs}


def _get_keys(config: SweepConfig | None) -> Keys:
    if config is None:
        return set()
    return set(list_expected_runs(config.experiment))


def _get_run_dir(directory: Path, label: str, seed: int) -> RunDir:
    return RunDir(directory / label / f"seed={seed}")


def _find_other_runs(sweep: Sweep, results: Path) -> dict[Path, Keys]:
    """Return the selected runs that are not the command's own, but can be compared with them."""
    configs = _locate_configs(sweep, results)
    directories = list(configs)
    if sweep.has_matrix:
        axes = sweep.configs[0].values.keys()
        for path in list_config_dirs(results / sweep.name):
            if path not in configs and read_selection(path).axis_values.keys() in (axes, set()):
                directories.append(path)

    others = {}
    for path in directories:
        keys = find_selected_keys(path) - _get_keys(configs.get(path))
        if keys and sweep.is_whole_file:
            keys = {key for key in keys if _get_run_dir(path, *key).done}  # the file cannot complete the others
            if path in configs:
                keys = _keep_comparable(keys, configs[path].experiment, results)
        elif _is_whole(sweep):  # a script that no longer has a failed run will not repeat it
            keys = {key for key in keys if _get_run_dir(path, *key).failure is None}
        if keys:
            others[path] = keys
    return others


def _keep_comparable(keys: Keys, experiment: Experiment, results: Path) -> Keys:
    """Return the runs that have the settings of the experiment, and that its tuning has not eliminated."""
    if experiment.tune and experiment.tune.finalists:
        finalists = {entry.label for entry in experiment.algorithms}
        keys = {(label, seed) for label, seed in keys if label in finalists}
    changes = compare_runs(experiment, results)
    return {key for key in keys if not changes.get(_get_run_dir(results / experiment.name, *key).path)}


def _keep_listed(others: dict[Path, Keys], sweep: Sweep, results: Path) -> dict[Path, Keys]:
    """Return the runs that the file lists without `--only` and `--set`."""
    if sweep.is_whole_file or sweep.source is None or not others:
        return {}
    versions = [sweep.whole or sweep]
    if "--set" in sweep.arguments:
        with suppress(UserError):  # the file may be valid only with its overrides
            versions.append(read_experiment(sweep.source.path, sweep.first.engine, name=sweep.tuning_dir))

    listed: dict[Path, Keys] = {}
    for version in versions:
        for config in match_stored_axes(version, results).configs:
            experiment = config.experiment
            path = results / sweep.name / experiment.name.partition("/")[2]
            stored = others.get(path, set())
            keys = _get_keys(config)
            if experiment.stopping_rule:  # it continues with all stored seeds
                labels = {label for label, _ in keys}
                keys = {(label, seed) for label, seed in stored if label in labels}
            listed.setdefault(path, set()).update(stored & keys)
    return listed


def _drop_outdated(others: dict[Path, Keys], pending: Collection[RunSpec], results: Path) -> dict[Path, Keys]:
    """Drop the stale seeds of each algorithm whose runs are repeated, since they could not be pooled afterwards."""
    repeated = {}
    for run in pending:
        if RunDir.for_run(results, run).done:
            repeated[results / run.experiment, run.algorithm.label] = run

    def is_current(path: Path, label: str, seed: int) -> bool:
        run = repeated.get((path, label))
        return run is None or is_up_to_date(replace(run, seed=seed), _get_run_dir(path, label, seed))

    return {path: {key for key in keys if is_current(path, *key)} for path, keys in others.items()}


def _build_selection(path: Path, config: SweepConfig | None, others: Keys, is_complete: bool) -> Selection:
    """Select a configuration's runs and `others`. If that `is_complete`, no further run counts as missing."""
    selection = read_selection(path)
    selected = _get_keys(config) | others
    candidates = find_run_keys(path) | selection.omitted_runs
    if is_complete:
        candidates.update(product({label for label, _ in selected}, {seed for _, seed in selected}))
    omitted = _group_seeds(candidates - selected)
    selection = replace(selection, omitted=omitted, planned=_group_seeds(_get_keys(config)) or None)
    if config is None:
        return selection

    has_fixed_seeds = config.experiment.stopping_rule is None
    if others and not selection.has_fixed_seeds:
        has_fixed_seeds = False
    return replace(selection, has_fixed_seeds=has_fixed_seeds, axis_values=dict(config.values))


def _group_seeds(keys: Keys) -> dict[str, tuple[int, ...]]:
    seeds: dict[str, tuple[int, ...]] = {}
    for label, seed in sorted(keys):
        seeds[label] = (*seeds.get(label, ()), seed)
    return seeds
