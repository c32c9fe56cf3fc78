"""Finding and loading of finished runs for a comparison. `report_files` writes its outputs."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias, TypeVar

from testbed.engines.sim.gc_tuning import throttle_gc
from testbed.errors import READ_ONLY, UserError, convert_write_errors
from testbed.record.caveat import Caveat
from testbed.record.symlinks import check_symlinks
from testbed.runner.reporting.axis_values import find_axis_values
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
    from matplotlib.figure import Figure

    from testbed.analysis.comparison import Comparison
    from testbed.analysis.measures.summary import Summary
    from testbed.analysis.report.section import SectionBuilder
    from testbed.analysis.sweep import SweepSummary
    from testbed.record.results import Results
    from testbed.spec.horizon import Horizon
    from testbed.spec.loader.sweep import Sweep
    from testbed.spec.pricing import Pricing
    from testbed.spec.run import RunSpec
    from testbed.spec.sections.power import Power
    from testbed.spec.sections.seeds import StoppingRule

    ConfigResults: TypeAlias = Sequence[tuple[Mapping[str, str], Results]]
    """Axis values and results of each matrix configuration."""

log = logging.getLogger(__name__)
LOG_INTERVAL = 5.0
"""Seconds between progress messages during a long comparison."""
T = TypeVar("T")
C = TypeVar("C", bound="_Base")
REPORT_FILE = "report.html"
WRITE_HINT = "make the path writable, or copy the results"
"""Hint shown when a report cannot be written."""
SEPARATE_HINT = "move the differing runs to a separate directory"


@dataclass(frozen=True)
class _Base:
    """The comparisons of a results directory. An experiment without a matrix is a sweep with one configuration."""

    path: Path
    sweep: SweepSummary
    comparisons: Sequence[tuple[Mapping[str, str], Comparison]]
    """Axis values and comparison of each configuration with at least one finished run."""
    subdir: str = ""
    """Report subdirectory if the target was overridden; empty otherwise."""
    baseline: str = ""
    """Label of the chosen reference algorithm for speedups; empty for the slowest."""
    advice: str = ""
    """A line with the command that settles an uncertain result; empty if none is needed."""
    sections: Sequence[SectionBuilder] = ()
    """Further sections for the report of an experiment without a matrix."""

    @property
    def configs(self) -> ConfigResults:
        return [(values, comparison.results) for values, comparison in self.comparisons]

    @property
    def headline(self) -> str:
        """Headline result: the fastest algorithm, and its speedup or the number of configurations that it wins."""
        from testbed.analysis.text.sweep import format_sweep_headline

        return format_sweep_headline(self.sweep)

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings about runs that used different code than the latest run."""
        return tuple(caveat.text for caveat in self.sweep.caveats if caveat.kind == "version")


class ExperimentComparison(_Base):
    """Comparison of the algorithms in one experiment."""

    @property
    def analysis(self) -> Comparison:
        return self.comparisons[0][1]

    @property
    def results(self) -> Results:
        return self.analysis.results

    @property
    def summary(self) -> Summary:
        return self.analysis.summary

    @property
    def explanation(self) -> str:
        """Explanation of the gap between the two fastest algorithms; empty unless both reach the target."""
        from testbed.analysis.text.explanation import explain_speedup

        ranked = self.summary.ranked
        if len(ranked) < 2:
            return ""
        return explain_speedup(self.analysis, ranked[0].algorithm, ranked[1].algorithm)

    def plot(self) -> Figure:
        """Plot accuracy against time and against bytes sent."""
        from testbed.analysis.figures.comparison import plot_time_to_accuracy
        from testbed.runner.reporting.report_files import plot_cost

        if self.summary.is_timing_only and (figure := plot_cost(self.sweep, [self.results])):
            return figure
        return plot_time_to_accuracy(self.analysis)

    def write_files(self) -> Iterator[Path]:
        """Write the figures and the HTML report, yielding each path."""
        from testbed.runner.reporting.report_files import write_experiment_files

        return write_experiment_files(self.analysis, self.sweep, self.path / self.subdir / REPORT_FILE, self.sections)

    def write_paper(self) -> tuple[Path, int]:
        """Write the publication tables and figures, and return their directory and the file count."""
        from testbed.runner.reporting.report_files import write_experiment_paper

        out_dir = self.path / self.subdir / "paper"
        with convert_write_errors(WRITE_HINT), throttle_gc():
            paths = write_experiment_paper(self.analysis, out_dir)
        return out_dir, len(paths)


class SweepComparison(_Base):
    """Comparison across all configurations of a matrix."""

    def plot(self) -> Figure:
        """Plot the time to target across the matrix."""
        from testbed.analysis.figures.sweeps.sweep import plot_sweep_screen

        return plot_sweep_screen(self.sweep, [results for _, results in self.configs])

    def write_files(self) -> Iterator[Path]:
        """Write the sweep's tables, figure and report, yielding each path. Configurations get no report."""
        from testbed.runner.reporting.report_files import write_sweep_files

        return write_sweep_files(self.sweep, self.comparisons, self.path / self.subdir / REPORT_FILE)

    def write_paper(self) -> tuple[Path, int]:
        """Write the publication tables and figures, and return their directory and the file count."""
        from testbed.runner.reporting.report_files import write_sweep_paper

        out_dir = self.path / self.subdir / "paper"
        with convert_write_errors(WRITE_HINT), throttle_gc():
            paths = write_sweep_paper(self.sweep, [results for _, results in self.configs], out_dir)
        return out_dir, len(paths)


DirectoryComparison: TypeAlias = ExperimentComparison | SweepComparison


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
            comparison = _analyse(SweepComparison, root, self.configs, self.caveats)
        else:
            comparison = _analyse(ExperimentComparison, root, self.configs)
        top = root.parent if "=" in root.name else root  # a configuration belongs to the directory of its sweep
        run = next(iter(first_results.specs.values()))
        is_in_place = run.experiment.partition("/")[0] == top.name  # otherwise, its command would write elsewhere
        arguments = read_arguments(top) if is_in_place else []
        return replace(comparison, advice=format_settle_advice(comparison.sweep, arguments, top.parent))


def retarget_comparison(comparison: DirectoryComparison, target: str, option: str = "--target") -> DirectoryComparison:
    """Recompute a comparison for a different target, such as "75%" or "loss 0.5". Errors name `option`.

    Raises:
        UserError: If the target is invalid or cannot be applied to these runs.
    """
    from testbed.analysis.measures.retarget import retarget
    from testbed.spec.metric import METRICS, STEP_TIME
    from testbed.spec.sections.target import parse_target_option

    _, first_results = comparison.configs[0]
    horizon = first_results.horizon
    if horizon.metric == STEP_TIME.name:
        subject = "runs without a dataset" if first_results.lacks_dataset else "timing-only programs"
        raise UserError(f"{option}: {subject} compute no accuracy or loss; omit this option")
    recorded = [metric for run in first_results.specs.values() for metric in run.workload.metrics]
    try:
        metric, value = parse_target_option(target, horizon.metric, recorded)
    except ValueError as error:
        raise UserError(f"{option}: {error}") from None
    slug = re.sub(r"[^\w.]+", "-", METRICS[metric].format_target(value)).strip("-")  # a "%" begins a comment in LaTeX
    try:
        configs = [(values, retarget(results, metric, value)) for values, results in comparison.configs]
    except ValueError as error:
        raise UserError(str(error)) from None
    caveats = comparison.sweep.own_caveats
    return _analyse(type(comparison), comparison.path, configs, caveats, f"target={slug}", comparison.baseline)


def with_baseline(comparison: DirectoryComparison, name: str) -> DirectoryComparison:
    """Recompute a comparison with speedups over the algorithm that has this label or display name, in any case.

    A configuration of a sweep in which that algorithm has no finished run keeps its slowest algorithm as the baseline.

    Raises:
        UserError: If no such algorithm has a finished run.
    """
    sweep = comparison.sweep
    label = find_label(sweep, name, "--baseline")
    kind = type(comparison)
    changed = _analyse(kind, comparison.path, comparison.configs, sweep.own_caveats, comparison.subdir, label)
    return replace(changed, advice=comparison.advice)


def find_label(sweep: SweepSummary, name: str, option: str) -> str:
    """Return the label of the algorithm that `name`, the value of `option`, refers to.

    Raises:
        UserError: If no such algorithm has a finished run.
    """
    matches = _match_labels(sweep, name)
    if len(matches) != 1:
        problem = "is ambiguous" if matches else "has no finished run"
        choices = ", ".join(sorted(sweep.algorithms))
        raise UserError(f'{option}: "{name}" {problem} in {sweep.name}; choose one of {choices}')
    return matches[0]


def split_configurations(comparison: DirectoryComparison) -> list[ExperimentComparison]:
    """Return the comparison of each configuration, without repeating its analysis."""
    from testbed.analysis.comparison import summarise_sweep

    if isinstance(comparison, ExperimentComparison):
        return [comparison]
    parts = []
    for _, analysis in comparison.comparisons:
        path = comparison.path / analysis.results.experiment.rpartition("/")[2]
        sweep = summarise_sweep(path.name, [({}, analysis)])
        parts.append(ExperimentComparison(path, sweep, [({}, analysis)], comparison.subdir, comparison.baseline))
    return parts


def _match_labels(sweep: SweepSummary, name: str) -> list[str]:
    """Return the labels that `name` refers to: as a label, or else as a display name, or else as either in any case."""
    if name in sweep.algorithms:
        return [name]
    exact = []
    caseless = []
    for label in sweep.algorithms:
        display_name = sweep.display_names.get(label, label)
        if name == display_name:
            exact.append(label)
        elif name.casefold() in (label.casefold(), display_name.casefold()):
            caseless.append(label)
    return exact or caseless


def _analyse(
    kind: type[C], root: Path, configs: ConfigResults, caveats: Sequence[Caveat] = (), subdir: str = "",
    baseline: str = "",
) -> C:  # fmt: skip
    from testbed.analysis.comparison import Comparison, summarise_sweep

    comparisons = []
    for values, records in configs:
        if baseline in set(records.done["algorithm"]):
            analysis = Comparison(records, baseline)
        else:  # the slowest algorithm is the baseline
            analysis = Comparison(records)
        comparisons.append((values, analysis))
    try:
        sweep = summarise_sweep(root.name, _log_progress(comparisons, "compared"), caveats)
    except ValueError as error:
        raise UserError(f"{error}; {SEPARATE_HINT}") from None
    return kind(root, sweep, comparisons, subdir, baseline)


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
    return _analyse(ExperimentComparison, root, [({}, records)])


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
    """Load the finished runs in an experiment or sweep directory, or return None if there are none."""
    if any(root.glob("*/seed=*")):
        _warn_about_sweep(root)
        records = load_runs(root.parent, root.name)
        log_incomplete_runs(records)
        return None if records.done.empty else LoadedRuns(root, [({}, records)])
    names = {run.parents[1].name for run in root.glob("*/*/seed=*") if "=" in run.parents[1].name}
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
    for config in _log_progress(sweep.configs, "read"):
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
    return _analyse(SweepComparison, loaded.path, loaded.configs, loaded.caveats)


def _log_progress(items: Sequence[T], verb: str) -> Iterator[T]:
    """Iterate over configurations, logging progress every few seconds."""
    last_log = time.monotonic()
    for index, item in enumerate(items):
        if time.monotonic() > last_log + LOG_INTERVAL:
            log.info("%d of %d combinations %s so far", index, len(items), verb)
            last_log = time.monotonic()
        yield item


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


def write_report(comparison: DirectoryComparison, sections: Sequence[SectionBuilder] = ()) -> Iterator[Path]:
    """Write the report, yielding each path. Read-only results get a warning instead.

    Raises:
        UserError: If a file cannot be written for another reason.
    """
    if sections:
        comparison = replace(comparison, sections=sections)
    with convert_write_errors(WRITE_HINT), throttle_gc():
        try:
            for path in comparison.write_files():
                log.debug("wrote %s", path)
                yield path
        except OSError as error:
            if error.errno not in READ_ONLY:
                raise
            page = comparison.path / comparison.subdir / REPORT_FILE
            verb = "updated" if page.exists() else "written"
            log.warning("%s cannot be %s: %s; %s", page, verb, error.strerror, WRITE_HINT)


def log_incomplete_runs(*experiments: Results) -> None:
    """Log a warning with the reason for each run that is not done."""
    from testbed.analysis.measures.run_status import describe_excluded_runs

    for records in experiments:
        prefix = f"{records.experiment}: " if len(experiments) > 1 else ""
        for text in describe_excluded_runs(records):
            log.warning(f"{prefix}{text}")
