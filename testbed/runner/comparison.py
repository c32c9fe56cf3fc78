"""Comparison of finished runs, and generation of figures, tables and the HTML report."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias, TypeVar

from testbed.atomic_write import write_atomically
from testbed.errors import UserError, convert_write_errors
from testbed.runner.finished_runs import add_stale_warnings, list_provenance_warnings, update_power, update_targets

if TYPE_CHECKING:
    from matplotlib.figure import Figure

    from testbed.analysis.measures.summary import Summary
    from testbed.analysis.measures.sweep import SweepSummary
    from testbed.record.results import Results
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep

    ConfigResults: TypeAlias = Sequence[tuple[Mapping[str, str], Results]]
    """Axis values and results of each matrix configuration."""

log = logging.getLogger(__name__)
LOG_INTERVAL = 5.0
"""Seconds between progress messages during a long comparison."""
T = TypeVar("T")
WRITE_HINT = "make the path writable, or copy the results"
"""Hint shown when a report cannot be written."""


@dataclass(frozen=True)
class ExperimentComparison:
    """Comparison of the algorithms in one experiment."""

    path: Path
    results: Results
    summary: Summary
    subdir: str = ""
    """Report subdirectory if the target was overridden; empty otherwise."""

    @property
    def headline(self) -> str:
        """Headline result: the fastest algorithm, its speedup and the uncertainty."""
        from testbed.analysis.text.headline import format_headline

        return format_headline(self.summary)

    @property
    def explanation(self) -> str:
        """Explanation of the gap between the two fastest algorithms; empty unless both reach the target."""
        from testbed.analysis.text.explanation import explain_speedup

        labels = [result.algorithm for result in self.summary.ranked]
        return explain_speedup(self.results, *labels[:2]) if len(labels) > 1 else ""

    @property
    def configs(self) -> ConfigResults:
        return [({}, self.results)]

    @property
    def sweep(self) -> SweepSummary:
        """The comparison as a sweep without axes."""
        from testbed.analysis.measures.sweep import build_sweep_summary

        return build_sweep_summary(self.path.name, [({}, self.results, self.summary)])

    def plot(self) -> Figure:
        """Plot accuracy against time and against bytes sent."""
        from testbed.analysis.figures.comparison import plot_time_to_accuracy

        return plot_time_to_accuracy(self.results, self.summary)

    def write_files(self) -> Iterator[Path]:
        """Write the figures and the HTML report, yielding each path."""
        from testbed.analysis.figures.class_distribution import save_class_distribution
        from testbed.analysis.figures.comparison import save_comparison
        from testbed.analysis.figures.energy import save_energy_figure
        from testbed.analysis.report.build import write_report

        out_dir = self.path / self.subdir
        out_dir.mkdir(exist_ok=True)
        page = write_report(self.results, out_dir / "report.html", self.summary, _collect_descriptions(self.results))
        if not self.results.metrics.empty:
            yield from save_comparison(self.results, out_dir, self.summary)
        yield from save_energy_figure(self.results, out_dir, self.summary)
        yield from save_class_distribution(self.results, out_dir)
        yield page

    def write_paper(self) -> tuple[Path, int]:
        """Write publication tables and figures, and return their directory and the file count."""
        from testbed.analysis.exports import export
        from testbed.analysis.figures.render import render_figures

        out_dir = self.path / self.subdir / "paper"
        with convert_write_errors(WRITE_HINT):
            return out_dir, len([*export(self.results, out_dir), *render_figures(self.results, out_dir)])


@dataclass(frozen=True)
class SweepComparison:
    """Comparison across all configurations of a matrix."""

    path: Path
    sweep: SweepSummary
    configs: ConfigResults
    """Configurations with at least one finished run."""
    warnings: tuple[str, ...] = ()
    """Warnings about runs that used different code than the latest run."""
    subdir: str = ""
    """Report subdirectory if the target was overridden; empty otherwise."""

    @property
    def headline(self) -> str:
        """Headline result: the fastest algorithm and the number of configurations that it wins."""
        from testbed.analysis.text.sweep import format_sweep_headline

        return format_sweep_headline(self.sweep)

    def _get_caption_data(self) -> Results:
        """Return the first configuration with the warnings of the entire sweep, for use in captions."""
        from testbed.record.scale_error import ScaleEstimate

        first = self.configs[0][1]
        return replace(
            first, runs=first.runs.assign(degraded=""), unlike=(*self.warnings, *self.sweep.caveats),
            scale_errors={run.algorithm.label: ScaleEstimate() for run in first.specs.values()},
        )  # fmt: skip

    def plot(self) -> Figure:
        """Plot the time to target across the matrix."""
        from testbed.analysis.figures.sweep import plot_sweep_screen

        return plot_sweep_screen(self.sweep, self._get_caption_data())

    def write_files(self) -> Iterator[Path]:
        """Write the sweep's tables and figure, yielding each path. Per-configuration reports are not written."""
        from testbed.analysis.exports import escape_formulas
        from testbed.analysis.figures.comparison import save_figure
        from testbed.analysis.measures.link_speed import build_bandwidth_frame
        from testbed.analysis.text.link_speed import TABLE_FILE, format_bandwidth_markdown

        out_dir = self.path / self.subdir
        out_dir.mkdir(exist_ok=True)
        yield write_atomically(out_dir / "sweep.csv", escape_formulas(self.sweep.to_frame()).to_csv(index=False))
        if curves := self.sweep.bandwidth_curves:
            caveats = "".join(f"\n{line}.\n" for line in self.sweep.caveats)
            yield write_atomically(out_dir / TABLE_FILE, format_bandwidth_markdown(curves) + caveats)
            frame = escape_formulas(build_bandwidth_frame(curves))
            yield write_atomically(out_dir / "link_speed.csv", frame.to_csv(index=False))
        yield from save_figure(self.plot(), out_dir, "sweep")

    def write_paper(self) -> tuple[Path, int]:
        """Write the publication figure, and return its directory and the file count."""
        from testbed.analysis.figures.render import write_figures
        from testbed.analysis.figures.sweep import plot_sweep

        out_dir, example = self.path / self.subdir / "paper", self._get_caption_data()
        with convert_write_errors(WRITE_HINT):
            return out_dir, len(write_figures({"sweep": partial(plot_sweep, self.sweep, example)}, out_dir))


Comparison: TypeAlias = ExperimentComparison | SweepComparison


def retarget_comparison(comparison: Comparison, target: str) -> Comparison:
    """Recompute a comparison for a different target, such as "75%" or "loss 0.5".

    Raises:
        UserError: If the target is invalid or cannot be applied to these runs.
    """
    from testbed.analysis.measures.retarget import retarget
    from testbed.analysis.measures.summary import summarise
    from testbed.analysis.measures.sweep import summarise_sweep
    from testbed.spec.metric import METRICS
    from testbed.spec.sections.target import parse_target_option

    horizon = comparison.configs[0][1].horizon
    recorded = [metric for run in comparison.configs[0][1].specs.values() for metric in run.workload.metrics]
    try:
        metric, value = parse_target_option(target, horizon.metric, recorded)
    except ValueError as error:
        raise UserError(f"--target: {error}") from None
    slug = re.sub(r"[^\w.]+", "-", METRICS[metric].format_target(value)).strip("-")  # a "%" begins a comment in LaTeX
    subdir = f"target={slug}"
    try:
        configs = [(values, retarget(results, metric, value)) for values, results in comparison.configs]
        if isinstance(comparison, SweepComparison):
            summary = summarise_sweep(comparison.sweep.name, configs)
            return SweepComparison(comparison.path, summary, configs, comparison.warnings, subdir)
        results = configs[0][1]
        return ExperimentComparison(comparison.path, results, summarise(results), subdir)
    except ValueError as error:
        raise UserError(str(error)) from None


def compare(sweep: Sweep, results: Path) -> Comparison | None:
    """Compare the finished runs of an experiment file, or return None if there are none."""
    from testbed.runner.scale_check import update_scale_errors

    update_scale_errors(sweep, results)
    update_targets(sweep, results)
    update_power(sweep, results)
    return compare_sweep(sweep, results) if sweep.has_matrix else compare_experiment(results / sweep.name, sweep.runs)


def compare_experiment(root: Path, expected: Sequence[RunSpec] = ()) -> ExperimentComparison | None:
    """Compare the finished runs in an experiment directory, or return None if there are none.

    If `expected` is given, other runs are ignored.

    Raises:
        UserError: If the runs are not comparable.
    """
    from testbed.analysis.measures.summary import summarise

    if (root / "sweep.csv").is_file():
        log.warning("%s also contains a sweep, which is ignored; rename one of the experiments", root)
    records = _load(root.parent, root.name, expected)
    log_incomplete_runs(records)
    if not len(records.done):
        return None
    try:
        return ExperimentComparison(root, records, summarise(records))
    except ValueError as error:
        raise UserError(f"{error}; move the differing runs to a separate directory") from None


def _load(results: Path, name: str, expected: Sequence[RunSpec] = ()) -> Results:
    """Load an experiment's results, adding a warning if user code was modified after the runs finished."""
    from testbed.record import load_results

    records = load_results(results, name, [(run.algorithm.label, run.seed) for run in expected])
    return add_stale_warnings(records, expected)


def compare_directory(root: Path) -> Comparison | None:
    """Compare the finished runs in an experiment or sweep directory, or return None if there are none."""
    if any(root.glob("*/seed=*")):
        return compare_experiment(root)
    configs = {run.parents[1].name for run in root.glob("*/*/seed=*") if "=" in run.parents[1].name}
    axis_values = _read_axis_values(root)
    names = [name for name in axis_values if name in configs] + sorted(configs - axis_values.keys())
    values = [axis_values.get(name) or dict(axis.split("=", 1) for axis in name.split(",")) for name in names]
    return _compare_configs(root, [(axes, _load(root, name)) for axes, name in zip(values, names, strict=True)])


def _read_axis_values(root: Path) -> dict[str, dict[str, str]]:
    """Return the axis values of each configuration in matrix order, keyed by directory name.

    The values are read from `sweep.csv`, because directory names are sanitised.
    """
    import pandas as pd

    from testbed.analysis.exports import unescape_formula
    from testbed.spec.matrix import format_cell_name

    if not (root / "sweep.csv").is_file():
        return {}
    table = pd.read_csv(root / "sweep.csv", dtype=str, keep_default_na=False)
    axes = table.loc[:, :"algorithm"].drop(columns="algorithm").drop_duplicates()
    rows = [
        {str(axis).removesuffix("_matrix"): unescape_formula(value) for axis, value in row.items()}
        for row in axes.to_dict("records")
    ]
    return {format_cell_name(row): row for row in rows}


def compare_sweep(sweep: Sweep, results: Path) -> SweepComparison | None:
    """Compare the finished runs of all configurations; None if there are none."""
    configs, missing = [], []
    runs: dict[str, list[RunSpec]] = {}
    for run in sweep.runs:
        runs.setdefault(run.experiment, []).append(run)
    for config in _log_progress(sweep.configs, "read"):
        if (results / config.experiment.name).is_dir():
            configs.append((config.values, _load(results, config.experiment.name, runs[config.experiment.name])))
        else:
            missing.append(config.experiment.name)
    if missing:
        log.warning("%d of %d combinations have no results, e.g. %s", len(missing), len(sweep.configs), missing[0])
    return _compare_configs(results / sweep.name, configs)


def _log_progress(items: Sequence[T], verb: str) -> Iterator[T]:
    """Iterate over configurations, logging progress every few seconds."""
    last_log = time.monotonic()
    for index, item in enumerate(items):
        if time.monotonic() > last_log + LOG_INTERVAL:
            log.info("%d of %d combinations %s", index, len(items), verb)
            last_log = time.monotonic()
        yield item


def _compare_configs(root: Path, configs: ConfigResults) -> SweepComparison | None:
    from testbed.analysis.measures.sweep import summarise_sweep

    log_incomplete_runs(*(records for _, records in configs))
    warnings = list_provenance_warnings([records for _, records in configs])
    for line in warnings:
        log.warning(line)
    done = [(values, records) for values, records in configs if len(records.done)]
    if not done:
        return None
    try:
        summary = summarise_sweep(root.name, _log_progress(done, "compared"))
    except ValueError as error:
        raise UserError(f"{error}; move the differing runs to a separate directory") from None
    return SweepComparison(root, summary, done, tuple(warnings))


def write_report(comparison: Comparison) -> Iterator[Path]:
    """Write the report, yielding each path.

    Raises:
        UserError: If the directory cannot be written.
    """
    with convert_write_errors(WRITE_HINT):
        for path in comparison.write_files():
            log.debug("wrote %s", path)
            yield path


def _collect_descriptions(records: Results) -> dict[str, str]:
    """Return descriptions of built-in algorithms and programs by label, without importing user code."""
    from testbed.node.algorithm_info import describe_algorithms
    from testbed.node.algorithm_loader import AlgorithmLoadError

    descriptions = {}
    for run in records.specs.values():
        choice = run.algorithm
        with suppress(AlgorithmLoadError):
            if choice.programs:
                descriptions[choice.label] = "; ".join(program.run for program in choice.programs)
            elif not choice.file:
                descriptions[choice.label] = describe_algorithms([choice.name])[0].summary
    return descriptions


def log_incomplete_runs(*experiments: Results) -> None:
    """Log a warning with the reason for each run that is not done."""
    from testbed.analysis.measures.run_status import describe_excluded_runs

    for records in experiments:
        prefix = f"{records.experiment}: " if len(experiments) > 1 else ""
        for text in describe_excluded_runs(records):
            log.warning(f"{prefix}{text}")
