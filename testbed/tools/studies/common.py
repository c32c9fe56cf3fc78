"""Shared helpers for generating Markdown pages from completed experiments."""

import hashlib
import math
import shlex
from collections.abc import Iterable, Mapping
from pathlib import Path

from testbed.errors import UserError, convert_write_errors
from testbed.paths import PROJECT
from testbed.record.progress_file import FILE, read_report
from testbed.record.run_dir import RunDir
from testbed.runner.loading import build_no_results_error, format_run_command
from testbed.runner.reuse.finished_runs import list_provenance_warnings, load_complete_results, update_targets
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.runner.tuner.tuning import apply_tuning, list_trials
from testbed.runner.validation.scale_check import update_scale_errors
from testbed.spec.spec_yaml import write_spec_yaml
from testbed.system.atomic_write import write_atomically
lazy from testbed.analysis.comparison import summarise_sweep
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.tools.studies.pages.claims import StudySummary

SIM_ENGINE = "sim"
"""Engine whose rankings are compared with emulation, and whose results serve as a fallback."""


def shorten_path(path: Path) -> Path:
    """Return the path relative to the current directory or the project, if it is in one of them."""
    for base in (Path.cwd(), PROJECT):
        if path.resolve().is_relative_to(base):
            return path.resolve().relative_to(base)
    return path


def require_finished(file: Path, sweep: Sweep, results: Path, engine: str | None) -> tuple[Sweep, Path]:
    """Check that an experiment is complete, and return its tuned sweep and the path of its figure.

    Raises:
        UserError: If runs are unfinished or have different settings, or the figure is missing or stale.
    """
    command, root = format_run_command(file, engine, results, sweep.only), results / sweep.name
    if not root.is_dir():
        raise build_no_results_error(sweep, file, engine, results)
    sweep = apply_tuning(sweep, results)
    if pending := find_pending_runs(sweep.runs, results):  # also checks for conflicts
        raise UserError(f"{len(pending)} runs of {sweep.name} are not finished; continue with: {command}")
    figure = root / ("sweep.png" if sweep.has_matrix else "time_to_accuracy.png")
    if not figure.is_file():
        raise UserError(f"{figure} does not exist; redraw it with: {command}")
    if not all(RunDir.for_run(results, run).spec.has_target(run.horizon) for run in sweep.runs):
        raise UserError(f"{figure} uses a different target than {file}; redraw it with: {command}")
    return sweep, figure


def summarise_study(file: Path, sweep: Sweep, results: Path, engine: str | None, warnings: list[str]) -> StudySummary:
    """Summarise a completed experiment, appending provenance differences to `warnings`.

    Raises:
        UserError: If runs are unfinished or have different settings.
    """
    trials = list_trials(sweep, results)
    sweep, figure = require_finished(file, sweep, results, engine)
    reports = [read_report(RunDir.for_run(results, run).path / FILE) for run in (*sweep.runs, *trials)]
    hours = math.fsum(report.progress.machine_seconds for report in reports if report is not None) / 3600
    update_scale_errors(sweep, results)
    update_targets(sweep, results)
    configs = [(config.values, load_complete_results(config.experiment, results)) for config in sweep.configs]
    warnings += [f"{sweep.name}: {line}" for line in list_provenance_warnings([records for _, records in configs])]
    digest = hashlib.sha256("".join(map(write_spec_yaml, sweep.runs)).encode()).hexdigest()[:16]
    args = shlex.join([str(file), *(["--engine", engine] if engine else [])])
    summary, first = summarise_sweep(sweep.name, configs), sweep.first
    return StudySummary(args, summary, first.engine, figure, len(sweep.runs), len(trials), hours, digest, first.tune)


def write_markdown(page: Path, title: str, parts: Iterable[str], figures: Mapping[str, Path], hint: str) -> None:
    """Write a Markdown page and copy its figures.

    Args:
        page: Output path.
        title: First line, which also identifies an existing page as safe to overwrite.
        parts: Body text.
        figures: Source files, keyed by destination relative to the page.
        hint: Advice shown if an unrelated file exists at `page`.

    Raises:
        UserError: If an output path is occupied or cannot be written.
    """
    copies = {page.parent / name: source for name, source in figures.items()}
    for path in (page, *copies):
        if path.is_dir():
            raise UserError(f"{path} is a directory; move or remove it")
    if page.exists() and not page.read_bytes().startswith(title.encode()):
        raise UserError(f"{page} exists and was not written by this command; {hint}")
    with convert_write_errors():
        for copy, source in copies.items():
            write_atomically(copy, source.read_bytes())
        write_atomically(page, "\n".join([title, *parts]))
