"""`testbed check`: validate an experiment file."""

import math
import sys
from dataclasses import replace
from pathlib import Path

from testbed.commands.options import EngineOption, File, Name, ResultsDir, Settings
from testbed.errors import UserError
from testbed.listing import format_count
from testbed.spec.engines import ENGINES
from testbed.terminal.console import echo, echo_unwrapped, show
from testbed.usercode.confinement.context import report_unconfined
lazy from testbed.analysis.quantities import format_duration
lazy from testbed.analysis.text.sweep import format_sweep_headline
lazy from testbed.engines.estimates.runtime_estimate import estimate_runtime
lazy from testbed.engines.preflight import require_algorithms, require_programs, require_workload
lazy from testbed.engines.virtual.capacity import require_memory
lazy from testbed.runner.executor import LocalExecutor
lazy from testbed.runner.forecast import build_forecast
lazy from testbed.runner.loading import contains_runs, read_experiment
lazy from testbed.runner.output import format_debug_hint
lazy from testbed.runner.planning import ExperimentPlan
lazy from testbed.runner.replacement import ReplacementPlan, build_plan
lazy from testbed.runner.reporting.stored_runs import load_comparison
lazy from testbed.runner.reuse.staleness import find_pending_runs
lazy from testbed.runner.seeds import restore_seeds
lazy from testbed.runner.tuner.search import count_trials
lazy from testbed.runner.tuner.tuning import apply_stored_rates, apply_tuning
lazy from testbed.runner.validation.ignored_settings import require_simulated_axes
lazy from testbed.runner.validation.scale_check import preview_scale_warning
lazy from testbed.runner.validation.settings_checks import find_settings_caveats, log_caveats, preview_caveats
lazy from testbed.runner.validation.smoke_test import run_smoke_tests
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.spec.loader.training_notes import describe_optimisers
lazy from testbed.spec.search.space import format_values
lazy from testbed.terminal.path_table import render_paths
lazy from testbed.workload.checks import describe_workload

LONG_DURATION = 300.0
"""Estimated wall-clock seconds from which the duration of an experiment is printed."""
MAX_SIMULATED_COST = 0.75
"""Fraction of that duration below which the simulator is suggested. It computes the same gradients."""


@report_unconfined()
def check(
    file: File,
    engine: EngineOption = None,
    results: ResultsDir = Path("results"),
    settings: Settings = None,
    name: Name = None,
) -> None:
    """Validate an experiment, and summarise its runs and network.

    Smoke-tests custom algorithms for one second, and reports missing datasets and conflicting results. Data loaders
    and model factories run as in plain Python, so they can write files.
    """
    sweep = read_experiment(file, engine, settings=settings or (), name=name, results=results)
    sweep = restore_seeds(sweep, results)
    require_programs(sweep.runs)
    require_algorithms(sweep.runs)
    require_simulated_axes(sweep)
    run_smoke_tests(sweep.runs, format_debug_hint(sweep.arguments))
    log_caveats(sweep, find_settings_caveats(sweep), preview_caveats(sweep, may_use_torch=True))
    _show_runs(sweep, file)
    runs = sweep.runs
    _show_paths(sweep)
    if runs[0].compute.measured:
        echo("Step times are measured on this machine, so runs are not reproducible.")
    if warning := preview_scale_warning(sweep, results):
        print(f"{warning}.", file=sys.stderr)
    try:
        require_workload(runs)
        require_memory(runs)
        if isinstance(plan := build_plan(sweep, results), ReplacementPlan):
            echo(plan.describe())
        else:
            find_pending_runs(apply_stored_rates(sweep, results), results)
            if sweep.has_auto_seeds and (headline := _read_headline(sweep, results)):
                echo(f"results so far: {headline}")
        _show_duration(plan)
    except UserError as error:  # only a warning: the file itself is valid
        print(error, file=sys.stderr)


def _show_runs(sweep: Sweep, file: Path | str) -> None:
    """Print the runs, their workload, and the trials that precede them."""
    experiment, runs, num_runs = sweep.first, sweep.runs, len(sweep.assume_finalists().runs)
    labels = ", ".join(dict.fromkeys(run.algorithm.label for run in runs))
    unit = "seconds" if ENGINES[experiment.engine].real_time else "virtual seconds"
    times = " or ".join(dict.fromkeys(f"{config.experiment.horizon.time:g}" for config in sweep.configs))
    counts = [len(run.network.workers) for run in runs]
    workers = format_count(max(counts), "worker")
    if min(counts) < max(counts):
        workers = f"{min(counts):,} to {workers}"
    length = f"{times} {unit} each"
    if any(run.horizon.open_end for run in runs):
        length = " or ".join(dict.fromkeys(limit for run in runs for limit in run.horizon.format_limits())) + " each"
    if experiment.workload.parameters and experiment.horizon.rounds:
        length = "timed without a dataset"
    echo(
        f"{file}: {format_count(num_runs, 'run')} of {labels} over {format_count(len(experiment.seeds), 'seed')}, "
        f"{workers}, {length}, on the {experiment.engine} engine"
    )
    if rule := experiment.stopping_rule:
        goal = f"until a lead or a tie within {100 * rule.margin:g}% is established"
        echo(f"the contenders get up to {rule.max_seeds} seeds, {goal}")
    for line in [*describe_workload(runs[0]), *describe_optimisers(experiment)]:
        echo(line)
    if sweep.has_matrix:
        axes = {
            axis: dict.fromkeys(config.values[axis] for config in sweep.configs) for axis in sweep.configs[0].values
        }
        values = "; ".join(f"{axis}: {', '.join(values)}" for axis, values in axes.items())
        echo(f"{format_count(len(sweep.configs), 'experiment')} ({values})")
    if num_trials := count_trials(sweep):
        suffix = ", which select the finalists" if num_runs < len(runs) else ""
        echo(
            f"preceded by {format_count(num_trials, 'trial' if experiment.searches else 'learning rate trial')}{suffix}"
        )
    for label, search in experiment.searches.items():
        space = "; ".join(f"{key} {format_values(values)}" for key, values in search.space.items())
        if outside := search.find_outside_defaults():
            defaults = ", ".join(f"{key} {format_values([value])}" for key, value in outside.items())
            space += f". The first has the default {defaults}, outside these values"
        echo(f"{label}: {format_count(len(search.points), 'configuration')} of {space or 'fixed settings'}")


def _show_duration(plan: ExperimentPlan) -> None:
    """Print the rough duration of the pending trials and runs if it is long, and what would shorten it."""
    runs = plan.specs
    if not runs or any(run.algorithm.programs for run in runs):  # a program's cost is unknown
        return
    engine = plan.sweep.first.engine
    jobs = LocalExecutor(None, None, math.inf).count_slots(engine)
    seconds = build_forecast(plan.sweep.runs, plan.results).predict_makespan(runs, jobs)
    if seconds < LONG_DURATION:
        return
    text = f"rough duration: {format_duration(seconds)} with {jobs} in parallel, on one CPU core each"
    if plan.sweep.has_auto_seeds or (plan.trials and plan.untuned.first.searches):
        text += ", before any further seeds or trials"
    simulated = sum(estimate_runtime(replace(run, engine="sim")) for run in runs)
    if ENGINES[engine].emulated and simulated < MAX_SIMULATED_COST * sum(map(estimate_runtime, runs)):
        text += "; to save time, use --engine sim"
        if engine == "virtual" and any(run.scaled_payload for run in runs):
            text += " or, with a larger error, workload.scale"
    print()
    echo_unwrapped(text)


def _show_paths(sweep: Sweep) -> None:
    """Print what each worker gets in the first configuration, before any `workload.scale`."""
    config = sweep.configs[0]
    topology = config.experiment.network
    remarks = []
    if len({(run.network, run.compute.step, run.compute.slowdown) for run in sweep.runs}) > 1:
        remarks.append("with " + ", ".join(f"{axis} {value}" for axis, value in config.values.items()))
    if topology.events:
        remarks.append("before any event")
    print()
    if remarks:
        echo(f"{', '.join(remarks)}:")
    show(render_paths(topology.network, sweep.runs[0].compute))


def _read_headline(sweep: Sweep, results: Path) -> str:
    """Return the headline of an experiment's finished runs, or an empty string if there are none."""
    if not contains_runs(results / sweep.name):
        return ""
    comparison = load_comparison(apply_tuning(sweep, results), results)
    return format_sweep_headline(comparison.sweep, brief=True) if comparison else ""
