"""From an experiment to its answer: tune learning rates if asked, carry out missing runs, compare, report."""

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
from testbed.runner.comparison import Comparison, aim_at, compare, write_report
from testbed.runner.events import Listener
from testbed.runner.executor import carry_out, executor_for
from testbed.runner.forecast import beyond_limit, forecast_of
from testbed.runner.loading import holds_runs, no_results, read_experiment, warn_about_ignored_settings
from testbed.runner.planning import missing_or_outdated
from testbed.runner.smoke_test import try_own_algorithms
from testbed.runner.tuning import as_many_as_go_on, keep_rates, refuse_foreign, tuned, with_earlier_rates
from testbed.runner.tuning_trials import missing_trials, try_out

if TYPE_CHECKING:
    from testbed.runner.executor import Work
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)
SHORT = 10.0
"""seconds; runs that take longer leave time for importing what figures need."""


@dataclass(frozen=True)
class Options:
    """How an experiment is carried out: options that are not in its file."""

    at_once: int | None = None
    """runs side by side; None: one per core."""
    limit: float = 3600.0
    """seconds of this machine that one run may take."""
    keep_going: bool = False
    """Train even if the network measures outside its tolerance."""
    again: bool = False
    """Repeat finished runs that other code than today's has made."""
    cluster: str = ""
    """The address of a Dask scheduler whose workers do the runs; empty: this machine does."""
    command: str = ""
    """The command or Python call that repeats an experiment which has no file of its own."""

    def __post_init__(self) -> None:
        for name, value in (("at_once", self.at_once), ("limit", self.limit)):
            if value is not None and (not isinstance(value, (int, float)) or not value >= 1):
                raise UserError(f"{name} is {value!r}; it must be a number of 1 or more")


@dataclass(frozen=True)
class Outcome:
    """The outcome of an experiment."""

    failed: int
    """how many runs failed."""
    comparison: Comparison | None
    """None if no run is done."""


@dataclass(frozen=True)
class Plan:
    """The runs that are missing for an experiment, checked against its options."""

    trials: Work
    """of learning rates, which come first."""
    runs: Work
    sweep: Sweep
    """The experiment with the learning rates that trials have found, unless some are missing."""

    @property
    def specs(self) -> list[RunSpec]:
        return [run for run, _ in (*self.trials, *self.runs)]


def plan(sweep: Sweep, results: Path, options: Options) -> Plan:
    """Return the missing runs. UserError if they cannot be carried out, or if other results are in the way.

    Before the trials, the first algorithms stand for those that will go on.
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
    require_repeatable(options.cluster, planned.specs)
    require_one_at_a_time(planned.specs, options.at_once)
    if not options.cluster:
        require_memory(planned.specs, options.at_once)
    return planned


def run_experiment(sweep: Sweep, results: Path, options: Options, listener: Listener) -> Outcome:
    """Carry out the missing runs of an experiment, then compare all of its runs.

    UserError, before anything is written, if this machine lacks something, other results are in the way, or one of the
    user's own algorithms fails at once. Unfinished if the cluster is lost on the way.
    """
    from testbed.engines.preflight import require_engines
    from testbed.record.run_dir import experiment_lock
    from testbed.runner.reruns import complete_swaps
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
        if left := planned.trials:
            with experiment_lock(trials):
                while left:
                    try_out(left, results, executor, listener, options.keep_going)
                    before, left = left, missing_trials(sweep, results)
                    if left == before:
                        problem = f"{trials}: the tuning trials are stale as soon as they finish"
                        raise UserError(f"{problem}; keep their code and data unchanged, and equal on all machines")
        sweep = tuned(sweep, results) if planned.trials else planned.sweep
        keep_rates(sweep, results)
        failed = 0
        if work := missing_or_outdated(sweep.runs, results, options.again):
            ended = Event()
            Thread(target=_import_analysis, args=(ended,), name="imports", daemon=True).start()
            forecast = forecast_of(sweep.runs, results)
            if warning := beyond_limit([run for run, _ in work], forecast, options.limit):
                log.warning(warning)
            with experiment_lock(folder):
                _record_command(sweep, results, options)
                failed = carry_out(work, executor, listener, forecast, sweep.swept, options.keep_going)
            ended.set()
        else:
            log.info("every run of %s is done already", sweep.name)
            if not read_command(folder):
                _record_command(sweep, results, options)
        return Outcome(failed, conclude(sweep, results, listener))


def _record_command(sweep: Sweep, results: Path, options: Options) -> None:
    """Record how to repeat the experiment, with the options that decide whether its runs succeed."""
    command = options.command
    if sweep.arguments:
        words = ["testbed", "run", *sweep.arguments]
        words += ["--keep-going"] if options.keep_going else []
        words += ["--limit", f"{options.limit:g}"] if options.limit != Options.limit else []
        command = shlex.join([*words, "--results", choose_other_results(results)])
    with suppress(OSError):  # the runs and the report give the error for a folder that cannot be written
        write_command(results / sweep.name, command)


def begun(file: Path, engine: str | None, results: Path) -> Sweep:
    """Read an experiment file that has results, with the learning rates that trials have found.

    UserError if there are no results, or if they belong to another file.
    """
    sweep = read_experiment(file, engine)
    if not holds_runs(results / sweep.name):
        raise no_results(sweep, file, engine, results)
    sweep = tuned(sweep, results)
    refuse_foreign(sweep, results)
    return sweep


def _import_analysis(ended: Event) -> None:
    """Import what the comparison needs, which takes seconds, while the runs go on.

    Figures follow the answer, so short runs do not share the processor with their imports.
    """
    for module in ("measures.summary", "text.headline", "text.explanation"):
        importlib.import_module(f"testbed.analysis.{module}")
    if not ended.wait(SHORT):
        for module in ("figures.comparison", "figures.class_distribution", "report.build"):
            importlib.import_module(f"testbed.analysis.{module}")


def conclude(sweep: Sweep, results: Path, listener: Listener, target: str = "") -> Comparison | None:
    """Compare the finished runs and write the report; None if there are none.

    `target` is another one than the file's, as `aim_at` takes it.
    """
    comparison = compare(sweep, results)
    if comparison is None:
        return None
    return tell(comparison, listener, target)


def tell(comparison: Comparison, listener: Listener, target: str = "") -> Comparison:
    """Pass a comparison to the listener, for another `target` if one is given, then write its report."""
    if target:
        comparison = aim_at(comparison, target)
    listener.compared(comparison)
    listener.reported(comparison, list(write_report(comparison)))
    return comparison
