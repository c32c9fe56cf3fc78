"""The phases of an experiment: planning, tuning, execution, comparison and reporting."""

from __future__ import annotations

import importlib
import logging
import shlex
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Event, Thread
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.paths import get_cache_dir, restore_ownership
from testbed.record.provenance.invocation import choose_reproduction_dir, read_command, write_command
from testbed.record.run_dir import lock_experiment
from testbed.runner.comparison import Comparison, compare, retarget_comparison, write_report
from testbed.runner.events import Listener
from testbed.runner.executor import event_log, execute_batch, open_executor
from testbed.runner.forecast import build_forecast, format_timeout_warning
from testbed.runner.loading import build_no_results_error, contains_runs, read_experiment, warn_about_ignored_settings
from testbed.runner.planning import find_current_kernel, find_missing_or_stale
from testbed.runner.reruns import complete_swaps
from testbed.runner.search_log import write_search_log
from testbed.runner.smoke_test import run_smoke_tests
from testbed.runner.tuning import (
    apply_stored_rates,
    apply_tuning,
    assume_finalists,
    check_sweep_conflicts,
    list_pending_trials,
    write_rates,
)
from testbed.runner.tuning_trials import run_trials
from testbed.spec.run import RunSpec

if TYPE_CHECKING:
    from testbed.runner.executor import WorkItems
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)
PRELOAD_DELAY = 10.0
"""Seconds after which the plotting modules are preloaded if runs are still in progress."""


@dataclass(frozen=True)
class Options:
    """Execution options that are not part of the experiment file."""

    jobs: int | None = None
    """Maximum number of parallel runs; None for one per CPU core."""
    timeout: float = 3600.0
    """Wall-clock timeout per run, in seconds."""
    keep_going: bool = False
    """Whether to train even if the measured network is outside its tolerance."""
    rerun_stale: bool = False
    """Whether to repeat finished runs that were produced by a different version of the code."""
    cluster: str = ""
    """Address of a Dask scheduler; empty for local execution."""
    command: str = ""
    """Command or Python call that reproduces an experiment without a file."""

    def __post_init__(self) -> None:
        for name, value in (("jobs", self.jobs), ("timeout", self.timeout)):
            if value is not None and (not isinstance(value, (int, float)) or not value >= 1):
                raise UserError(f"invalid {name}: expected a number >= 1, got {value!r}")


@dataclass(frozen=True)
class Outcome:
    """The outcome of an experiment."""

    num_failed: int
    """Number of failed runs."""
    comparison: Comparison | None
    """Comparison of the finished runs; None if there are none."""


@dataclass(frozen=True)
class Plan:
    """The missing and stale runs of an experiment."""

    trials: WorkItems
    """Tuning trials, which are executed first."""
    runs: WorkItems
    sweep: Sweep
    """The experiment, with tuned learning rates if no trials are pending."""

    @property
    def specs(self) -> list[RunSpec]:
        return [run for run, _ in (*self.trials, *self.runs)]


def plan_experiment(sweep: Sweep, results: Path, options: Options) -> Plan:
    """Determine and validate the runs to execute.

    While trials are pending, the main runs are provisional: the first algorithms serve as placeholder finalists.

    Raises:
        UserError: If the runs cannot be executed with these options, or conflict with existing results.
    """
    from testbed.cluster.validation import require_reproducible
    from testbed.engines.preflight import require_programs, require_workload, validate_jobs
    from testbed.engines.virtual.capacity import require_memory

    require_workload(sweep.runs)
    require_programs(sweep.runs)
    trials = list_pending_trials(sweep, results, options.rerun_stale)
    sweep = sweep if trials else apply_tuning(sweep, results)
    check_sweep_conflicts(sweep, results)
    runs = apply_stored_rates(assume_finalists(sweep), results) if trials else sweep.runs
    plan = Plan(trials, find_missing_or_stale(runs, results, options.rerun_stale), sweep)
    event_log.info("plan for %s: %d trials, %d of %d runs", sweep.name, len(trials), len(plan.runs), len(runs))
    require_reproducible(options.cluster, plan.specs)
    validate_jobs(plan.specs, options.jobs)
    if not options.cluster:
        require_memory(plan.specs, options.jobs)
    return plan


def run_experiment(sweep: Sweep, results: Path, options: Options, listener: Listener) -> Outcome:
    """Execute the missing and stale runs of an experiment, then compare all runs and write the report.

    Raises:
        UserError: If a requirement is missing, existing results conflict, or a custom algorithm fails its smoke test.
            These checks precede any output.
        IncompleteError: If the connection to the cluster is lost.
    """
    from testbed.engines.preflight import require_engines
    from testbed.runner.scale_check import preview_scale_warning

    untuned = sweep
    for name in {sweep.name, sweep.tuning_dir or sweep.name}:
        complete_swaps(results / name)
    plan = plan_experiment(sweep, results, options)
    planned_kernel = find_current_kernel()
    if (kernel := require_engines(plan.specs)) not in (None, planned_kernel):  # a new kernel makes runs stale
        plan = plan_experiment(sweep, results, options)
    run_smoke_tests(plan.specs)
    warn_about_ignored_settings(sweep)
    if plan.specs and (scale_warning := preview_scale_warning(sweep, results)):
        log.warning("%s.", scale_warning)
    root, trials_dir = results / sweep.name, results / sweep.tuning_dir
    with (
        restore_ownership(root, trials_dir, get_cache_dir()),
        open_executor(plan.specs, kernel, options.cluster, options.jobs, options.timeout) as executor,
    ):
        sweep, work = plan.sweep, plan.runs
        if pending := plan.trials:
            with lock_experiment(trials_dir):
                if any(run_dir.path.exists() for _, run_dir in pending):  # another command may have run them
                    pending = list_pending_trials(sweep, results, options.rerun_stale)
                while pending:
                    run_trials(pending, results, executor, listener, options.keep_going)
                    previous, pending = pending, list_pending_trials(sweep, results)
                    if pending == previous:
                        problem = f"{trials_dir}: the tuning trials are stale as soon as they finish"
                        raise UserError(f"{problem}; keep their code and data unchanged, and equal on all machines")
            sweep = apply_tuning(sweep, results)
            work = find_missing_or_stale(sweep.runs, results, options.rerun_stale)
        write_rates(sweep, results)
        write_search_log(untuned, sweep, results)
        num_failed = 0
        if work:
            finished = Event()
            Thread(target=_import_analysis, args=(finished,), name="imports", daemon=True).start()
            forecast = build_forecast(sweep.runs, results)
            if warning := format_timeout_warning([run for run, _ in work], forecast, options.timeout):
                log.warning(warning)
            with lock_experiment(root):
                if any(run_dir.done for _, run_dir in work):  # another command may have run them since planning
                    check_sweep_conflicts(sweep, results)
                    work = find_missing_or_stale(sweep.runs, results, options.rerun_stale)
                _record_command(sweep, results, options)
                num_failed = execute_batch(work, executor, listener, forecast, sweep.has_matrix, options.keep_going)
            finished.set()
        else:
            log.info("all runs of %s are already done", sweep.name)
            if not read_command(root):
                _record_command(sweep, results, options)
        return Outcome(num_failed, report_experiment(sweep, results, listener))


def _record_command(sweep: Sweep, results: Path, options: Options) -> None:
    """Record the command that reproduces the experiment, including the options that its runs need to succeed."""
    command = options.command
    if sweep.arguments:
        argv = ["testbed", "run", *sweep.arguments]
        argv += ["--keep-going"] if options.keep_going else []
        argv += ["--timeout", f"{options.timeout:g}"] if options.timeout != Options.timeout else []
        command = shlex.join([*argv, "--results", choose_reproduction_dir(results)])
    with suppress(OSError):  # an unwritable directory is reported when results are written
        write_command(results / sweep.name, command)


def read_with_results(file: Path, engine: str | None, results: Path) -> Sweep:
    """Read an experiment that already has results, and apply its tuned learning rates.

    Raises:
        UserError: If there are no results, or their settings differ from the file.
    """
    sweep = read_experiment(file, engine)
    if not contains_runs(results / sweep.name):
        raise build_no_results_error(sweep, file, engine, results)
    sweep = apply_tuning(sweep, results)
    check_sweep_conflicts(sweep, results)
    return sweep


def _import_analysis(finished: Event) -> None:
    """Preload the analysis modules, which takes seconds, while runs are in progress.

    Plotting is only needed after the headline is printed, so its import is delayed to leave the CPU to short runs.
    """
    for module in ("measures.summary", "text.headline", "text.explanation"):
        importlib.import_module(f"testbed.analysis.{module}")
    if not finished.wait(PRELOAD_DELAY):
        for module in ("figures.comparison", "figures.class_distribution", "report.build"):
            importlib.import_module(f"testbed.analysis.{module}")


def report_experiment(sweep: Sweep, results: Path, listener: Listener, target: str = "") -> Comparison | None:
    """Compare the finished runs and write the report, or return None if there are none.

    A non-empty `target`, such as "75%", overrides the experiment's target.
    """
    log.debug("comparing the runs of %s", sweep.name)
    comparison = compare(sweep, results)
    return None if comparison is None else report_comparison(comparison, listener, target)


def report_comparison(comparison: Comparison, listener: Listener, target: str = "") -> Comparison:
    """Apply an optional target override, notify the listener and write the report."""
    if target:
        comparison = retarget_comparison(comparison, target)
    listener.compared(comparison)
    listener.reported(comparison, list(write_report(comparison)))
    return comparison
