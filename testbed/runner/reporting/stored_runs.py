"""Finding and loading of the finished runs of an experiment file or a results directory, to compare them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.record.caveat import Caveat
from testbed.record.symlinks import check_symlinks
from testbed.runner.reporting.axis_values import find_axis_values
from testbed.runner.reporting.comparison import (
    SEPARATE_HINT,
    DirectoryComparison,
    ExperimentComparison,
    SweepComparison,
    analyse_configs,
    log_progress,
)
from testbed.runner.reporting.finished_runs import (
    add_stale_warnings,
    apply_declarations,
    list_provenance_warnings,
    update_annotations,
    update_source,
    update_targets,
)
from testbed.runner.reporting.settle import format_settle_advice, read_arguments

if TYPE_CHECKING:
    from testbed.record.results import Results
    from testbed.runner.reporting.comparison import ConfigResults
    from testbed.spec.horizon import Horizon
    from testbed.spec.loader.sweep import Sweep
    from testbed.spec.pricing import Pricing
    from testbed.spec.run import RunSpec
    from testbed.spec.sections.power import Power
    from testbed.spec.sections.seeds import StoppingRule

log = logging.getLogger(__name__)


class LoadedRuns:
    """The tables of a results directory, whose comparison can wait until it is needed.

    Raises:
        UserError: If the runs are not comparable.
    """

    def __init__(self, path: Path, configs: ConfigResults, caveats: Sequence[Caveat] = ()) -> None:
        from testbed.analysis.measures.run_times import get_common_horizon

        self.path = path
        self.configs = configs
        self.caveats = caveats
        self._times = self._read_finish_times()
        for _, records in configs:
            try:
                get_common_horizon(records)
            except ValueError as error:
                raise UserError(f"{error}; {SEPARATE_HINT}") from None

    def _read_finish_times(self) -> list[int]:
        markers = [Path(path, "DONE") for _, records in self.configs for path in records.done["path"]]
        return [marker.stat().st_mtime_ns for marker in markers if marker.exists()]

    def compare(self) -> DirectoryComparison:
        """Compare the runs, and add the command that would settle the result."""
        root = self.path
        if self._read_finish_times() != self._times:  # some checks read the runs' files
            log.warning("%s has changed since it was loaded, so warnings may be missing; load the runs again", root)
        axis_values, first_results = self.configs[0]
        comparison: DirectoryComparison
        if axis_values:
            comparison = analyse_configs(SweepComparison, root, self.configs, self.caveats)
        else:
            comparison = analyse_configs(ExperimentComparison, root, self.configs)
        top = root.parent if "=" in root.name else root  # a configuration belongs to the directory of its sweep
        run = next(iter(first_results.specs.values()))
        is_in_place = run.experiment.partition("/")[0] == top.name  # otherwise, its command would write elsewhere
        arguments = read_arguments(top) if is_in_place else []
        return replace(comparison, advice=format_settle_advice(comparison.sweep, arguments, top.parent))


def compare(sweep: Sweep, results: Path) -> DirectoryComparison | None:
    """Compare the finished runs of an experiment file, or return None if there are none."""
    from testbed.record.provenance.experiment_file import has_source
    from testbed.runner.validation.scale_check import update_scale_errors

    update_scale_errors(sweep, results)
    update_targets(sweep, results)
    update_annotations(sweep, results)
    comparison = load_comparison(sweep, results)
    if comparison is None:
        return None
    num_done = sum(len(records.done) for _, records in comparison.configs)
    if sweep.source and num_done == len(sweep.runs) and has_source(results / sweep.name):
        update_source(sweep, results)  # any edits, such as a new target, have now been applied
    return replace(comparison, advice=format_settle_advice(comparison.sweep, sweep.arguments, results))


def load_comparison(sweep: Sweep, results: Path) -> DirectoryComparison | None:
    """Like `compare`, but without updating the stored results."""
    if sweep.has_matrix:
        return compare_sweep(sweep, results)
    first = sweep.first
    return compare_experiment(results / sweep.name, sweep.runs, first.power, first.stopping_rule, first.pricing)


def compare_experiment(
    root: Path, expected: Sequence[RunSpec] = (), power: Mapping[str, Power] | None = None,
    rule: StoppingRule | None = None, pricing: Pricing | None = None,
) -> ExperimentComparison | None:  # fmt: skip
    """Compare the finished runs in an experiment directory, or return None if there are none.

    If `expected` is given, other runs are ignored and `rule` replaces the stored stopping rule. `power` and `pricing`
    replace the stored power parameters and prices.

    Raises:
        UserError: If the runs are not comparable.
    """
    _warn_about_sweep(root)
    records = load_runs(root.parent, root.name, expected, power, rule)
    if pricing is not None:
        records = replace(records, pricing=pricing)
    log_incomplete_runs(records)
    if records.done.empty:
        return None
    return analyse_configs(ExperimentComparison, root, [({}, records)])


def _warn_about_sweep(root: Path) -> None:
    if (root / "sweep.csv").is_file():
        log.warning("%s also contains a sweep, which is ignored; rename one of the experiments", root)


def load_runs(
    results: Path, name: str, expected: Sequence[RunSpec] = (), power: Mapping[str, Power] | None = None,
    rule: StoppingRule | None = None, tables: Collection[str] | None = None,
) -> Results:  # fmt: skip
    """Load an experiment's results, adding a warning if user code was modified after the runs finished.

    The target of `expected`, their `rule` and `power` apply even if they could not be stored, as in read-only results.
    `tables` limits the tables that are read.
    """
    from testbed.record import load_results
    from testbed.record.tables import TABLES

    keys = [(run.algorithm.label, run.seed) for run in expected]
    records = load_results(results, name, keys, tables or tuple(TABLES))
    if expected:
        records = replace(records, stopping_rule=rule)
        records = _apply_target(records, expected[0].horizon)
    if power is not None:
        records = replace(records, power=power)
    records = apply_declarations(records, expected)
    return add_stale_warnings(records, expected)


def _apply_target(records: Results, goal: Horizon) -> Results:
    """Give the runs the target of `goal`, except for those that were set to stop at their own."""
    specs = dict(records.specs)
    for key, run in records.specs.items():
        if not run.horizon.until_target:
            horizon = replace(run.horizon, target=goal.target, metric=goal.metric, sustain=goal.sustain)
            specs[key] = replace(run, horizon=horizon)
    return replace(records, specs=specs)


def load_directory(root: Path) -> LoadedRuns | None:
    """Load the finished runs in an experiment or sweep directory, or return None if there are none.

    If a matrix was added to an experiment that had results, the directory has both, and the sweep is the current one.
    """
    from testbed.record.provenance.experiment_file import had_matrix

    names = {run.parents[1].name for run in root.glob("*/*/seed=*") if "=" in run.parents[1].name}
    if any(root.glob("*/seed=*")) and not (names and had_matrix(root)):
        _warn_about_sweep(root)
        records = load_runs(root.parent, root.name)
        log_incomplete_runs(records)
        return None if records.done.empty else LoadedRuns(root, [({}, records)])
    if not names:
        return None
    check_symlinks(root)
    configs = [(axes, load_runs(root, name)) for name, axes in find_axis_values(root, names).items()]
    return _select_finished(root, configs)


def compare_directory(root: Path) -> DirectoryComparison | None:
    """Compare the finished runs in an experiment or sweep directory, or return None if there are none."""
    loaded = load_directory(root)
    return None if loaded is None else loaded.compare()


def compare_sweep(sweep: Sweep, results: Path) -> SweepComparison | None:
    """Compare the finished runs of all configurations; None if there are none."""
    runs: dict[str, list[RunSpec]] = {}
    for run in sweep.runs:
        runs.setdefault(run.experiment, []).append(run)

    configs = []
    missing = []
    for config in log_progress(sweep.configs, "read"):
        name = config.experiment.name
        if (results / name).is_dir():
            records = load_runs(results, name, runs[name], config.experiment.power, config.experiment.stopping_rule)
            configs.append((config.values, replace(records, pricing=config.experiment.pricing)))
        else:
            missing.append(name)
    if missing:
        log.warning("%d of %d combinations have no results, e.g. %s", len(missing), len(sweep.configs), missing[0])
    loaded = _select_finished(results / sweep.name, configs, missing)
    if loaded is None:
        return None
    return analyse_configs(SweepComparison, loaded.path, loaded.configs, loaded.caveats)


def _select_finished(root: Path, configs: ConfigResults, missing: Sequence[str] = ()) -> LoadedRuns | None:
    """Return the configurations that have a finished run. `missing` names those that have no directory."""
    all_records = [records for _, records in configs]
    log_incomplete_runs(*all_records)

    done = []
    empty = list(missing)
    inherited: set[str] = set()  # warnings that the sweep already gets from its configurations
    for values, records in configs:
        if records.done.empty:
            empty.append(records.experiment)
        else:
            done.append((values, records))
            inherited.update(records.warnings)

    caveats = []
    for line in list_provenance_warnings(all_records):
        log.warning(line)
        if line not in inherited:
            caveats.append(Caveat("version", "warning", line))
    if not done:
        return None
    if empty:
        text = f"Not shown: {len(empty)} of {len(done) + len(empty)} configurations have no finished run"
        caveats.append(Caveat("excluded", "error", f"{text}, e.g. {empty[0]}"))
    return LoadedRuns(root, done, caveats)


def log_incomplete_runs(*experiments: Results) -> None:
    """Log a warning with the reason for each run that is not done."""
    from testbed.analysis.measures.run_status import describe_excluded_runs

    for records in experiments:
        prefix = f"{records.experiment}: " if len(experiments) > 1 else ""
        for text in describe_excluded_runs(records):
            log.warning(f"{prefix}{text}")
