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
from testbed.paths import cache_folder, owned_by_caller
from testbed.record.provenance.invocation import choose_other_results, read_command, write_command
from testbed.record.run_dir import experiment_lock
from testbed.runner.comparison import Comparison, aim_at, compare, write_report
from testbed.runner.events import Listener
from testbed.runner.executor import carry_out, executor_for
from testbed.runner.forecast import beyond_limit, forecast_of
from testbed.runner.loading import holds_runs, no_results, read_experiment, warn_about_ignored_settings
from testbed.runner.planning import missing_or_outdated
from testbed.runner.reruns import complete_swaps
from testbed.runner.smoke_test import try_own_algorithms
from testbed.runner.tuning import as_many_as_go_on, keep_rates, refuse_foreign, tuned, with_earlier_rates
from testbed.runner.tuning_trials import missing_trials, try_out
from testbed.spec.run import RunSpec

if TYPE_CHECKING:
    from testbed.runner.executor import Work
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)
SHORT = 10.0
"""Seconds after which the plotting modules are preloaded if runs are still in progress."""


@dataclass(frozen=True)
class Options:
    """Execution options that are not part of the experiment file."""

    at_once: int | None = None
    """Maximum number of parallel runs; None for one per CPU core."""
    limit: float = 3600.0
    """Wall-clock timeout per run, in seconds."""
    keep_going: bool = False
    """Whether to train even if the measured network is outside its tolerance."""
    again: bool = False
    """Whether to repeat finished runs that were produced by a different version of the code."""
    cluster: str = ""
    """Address of a Dask scheduler; empty for local execution."""
    command: str = ""
    """Command or Python call that reproduces an experiment without a file."""

    def __post_init__(self) -> None:
        for name, value in (("jobs", self.at_once), ("timeout", self.limit)):
            if value is not None and (not isinstance(value, (int, float)) or not value >= 1):
                raise UserError(f"invalid {name}: expected a number >= 1, got {value!r}")


@dataclass(frozen=True)
class Outcome:
    """The outcome of an experiment."""

    failed: int
    """Number of failed runs."""
    comparison: Comparison | None
    """Comparison of the finished runs; None if there are none."""


@dataclass(frozen=True)
class Plan:
    """The missing and stale runs of an experiment."""

    trials: Work
    """Tuning trials, which are executed first."""
    runs: Work
    sweep: Sweep
    """The experiment, with tuned learning rates if no trials are pending."""

    @property
    def specs(self) -> list[RunSpec]:
        return [run for run, _ in (*self.trials, *self.runs)]


def plan(sweep: Sweep, results: Path, options: Options) -> Plan:
    """Determine and validate the runs to execute.

    While trials are pending, the main runs are provisional: the first algorithms serve as placeholder finalists.

    Raises:
        UserError: If the runs cannot be executed with these options, or conflict with existing results.
    """
    from testbed.cluster.validation import require_repeatable
    from testbed.engines.preflight import require_one_at_a_time, require_programs, require_workload
    from testbed.engines.virtual.capacity import require_memory

    require_workload(sweep.runs)
    require_programs(sweep.runs)
    trials = missing_trials(sweep, results, options.again)
    sweep = sweep if trials else tuned(sweep, results)
    refuse_foreign(sweep, results)
    runs = with_earlier_rates(as_many_as_go_on(sweep), results) if trials else sweep.runs
    planned = Plan(trials, missing_or_outdated(runs, results, options.again), sweep)
    log.debug("plan for %s: %d trials, %d of %d runs", sweep.name, len(trials), len(planned.runs), len(runs))
    require_repeatable(options.cluster, planned.specs)
    require_one_at_a_time(planned.specs, options.at_once)
    if not options.cluster:
        require_memory(planned.specs, options.at_once)
    return planned


def run_experiment(sweep: Sweep, results: Path, options: Options, listener: Listener) -> Outcome:
    """Execute the missing and stale runs of an experiment, then compare all runs and write the report.

    Raises:
        UserError: If a requirement is missing, existing results conflict, or a custom algorithm fails its smoke test.
            These checks precede any output.
        Unfinished: If the connection to the cluster is lost.
    """
    from testbed.engines.preflight import require_engines
    from testbed.runner.scale_check import preview_scale_warning

    for name in {sweep.name, sweep.trials or sweep.name}:
        complete_swaps(results / name)
    planned = plan(sweep, results, options)
    kernel = require_engines(planned.specs)
    try_own_algorithms(planned.specs)
    warn_about_ignored_settings(sweep)
    if planned.specs and (scaling := preview_scale_warning(sweep, results)):
        log.warning("%s.", scaling)
    folder, trials = results / sweep.name, results / sweep.trials
    with (
        owned_by_caller(folder, trials, cache_folder()),
        executor_for(planned.specs, kernel, options.cluster, options.at_once, options.limit) as executor,
    ):
        sweep, work = planned.sweep, planned.runs
        if pending := planned.trials:
            with experiment_lock(trials):
                while pending:
                    try_out(pending, results, executor, listener, options.keep_going)
                    previous, pending = pending, missing_trials(sweep, results)
                    if pending == previous:
                        problem = f"{trials}: the tuning trials are stale as soon as they finish"
                        raise UserError(f"{problem}; keep their code and data unchanged, and equal on all machines")
            sweep = tuned(sweep, results)
            work = missing_or_outdated(sweep.runs, results, options.again)
        keep_rates(sweep, results)
        failed = 0
        if work:
            finished = Event()
            Thread(target=_import_analysis, args=(finished,), name="imports", daemon=True).start()
            forecast = forecast_of(sweep.runs, results)
            if warning := beyond_limit([run for run, _ in work], forecast, options.limit):
                log.warning(warning)
            with experiment_lock(folder):
                _record_command(sweep, results, options)
                failed = carry_out(work, executor, listener, forecast, sweep.swept, options.keep_going)
            finished.set()
        else:
            log.info("all runs of %s are already done", sweep.name)
            if not read_command(folder):
                _record_command(sweep, results, options)
        return Outcome(failed, conclude(sweep, results, listener))


def _record_command(sweep: Sweep, results: Path, options: Options) -> None:
    """Record the command that reproduces the experiment, including the options that its runs need to succeed."""
    command = options.command
    if sweep.arguments:
        argv = ["testbed", "run", *sweep.arguments]
        argv += ["--keep-going"] if options.keep_going else []
        argv += ["--timeout", f"{options.limit:g}"] if options.limit != Options.limit else []
        command = shlex.join([*argv, "--results", choose_other_results(results)])
    with suppress(OSError):  # an unwritable directory is reported when results are written
        write_command(results / sweep.name, command)


def begun(file: Path, engine: str | None, results: Path) -> Sweep:
    """Read an experiment that already has results, and apply its tuned learning rates.

    Raises:
        UserError: If there are no results, or their settings differ from the file.
    """
    sweep = read_experiment(file, engine)
    if not holds_runs(results / sweep.name):
        raise no_results(sweep, file, engine, results)
    sweep = tuned(sweep, results)
    refuse_foreign(sweep, results)
    return sweep


def _import_analysis(finished: Event) -> None:
    """Preload the analysis modules, which takes seconds, while runs are in progress.

    Plotting is only needed after the headline is printed, so its import is delayed to leave the CPU to short runs.
    """
    for module in ("measures.summary", "text.headline", "text.explanation"):
        importlib.import_module(f"testbed.analysis.{module}")
    if not finished.wait(SHORT):
        for module in ("figures.comparison", "figures.class_distribution", "report.build"):
            importlib.import_module(f"testbed.analysis.{module}")


def conclude(sweep: Sweep, results: Path, listener: Listener, target: str = "") -> Comparison | None:
    """Compare the finished runs and write the report, or return None if there are none.

    A non-empty `target`, such as "75%", overrides the experiment's target.
    """
    log.debug("comparing the runs of %s", sweep.name)
    comparison = compare(sweep, results)
    return None if comparison is None else tell(comparison, listener, target)


def tell(comparison: Comparison, listener: Listener, target: str = "") -> Comparison:
    """Apply an optional target override, notify the listener and write the report."""
    if target:
        comparison = aim_at(comparison, target)
    listener.compared(comparison)
    listener.reported(comparison, list(write_report(comparison)))
    return comparison
