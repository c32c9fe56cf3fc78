"""`testbed check`: read an experiment file without running anything."""

from __future__ import annotations

import sys
from pathlib import Path

from testbed.commands.options import Engine, File, OtherEngine, ResultsFolder
from testbed.errors import UserError
from testbed.terminal.console import say, several


def check(file: File, engine: OtherEngine = None, results: ResultsFolder = Path("results")) -> None:
    """Check an experiment file, and say what it would run.

    Algorithms of your own are tried for a second. Also says whether data are missing, or earlier results in the way.
    Nothing is written.
    """
    from testbed.engines.preflight import require_programs, require_workload
    from testbed.engines.virtual.capacity import require_memory
    from testbed.runner.loading import read_experiment, warn_about_ignored_settings
    from testbed.runner.planning import missing_runs
    from testbed.runner.scale_check import preview_scale_warning
    from testbed.runner.smoke_test import try_own_algorithms
    from testbed.runner.tuning import as_many_as_go_on, with_earlier_rates
    from testbed.runner.tuning_trials import trials

    sweep = read_experiment(file, engine)
    require_programs(sweep.runs)
    try_own_algorithms(sweep.runs)
    warn_about_ignored_settings(sweep)
    experiment, runs, count = sweep.first, sweep.runs, len(as_many_as_go_on(sweep).runs)
    labels = ", ".join(dict.fromkeys(run.algorithm.label for run in runs))
    clock = "seconds" if experiment.engine == Engine.live else "virtual seconds"
    times = " or ".join(dict.fromkeys(f"{part.experiment.horizon.time:g}" for part in sweep.parts))
    say(
        f"{file}: {several(count, 'run')} of {labels} over {several(len(experiment.seeds), 'seed')}, "
        f"{several(len(runs[0].network.workers), 'worker')}, {times} {clock} each, on the {experiment.engine} engine"
    )
    if sweep.swept:
        axes = {axis: dict.fromkeys(part.values[axis] for part in sweep.parts) for axis in sweep.parts[0].values}
        values = "; ".join(f"{axis}: {', '.join(values)}" for axis, values in axes.items())
        say(f"{several(len(sweep.parts), 'experiment')} ({values})")
    if tries := trials(sweep):
        before = sum(len(trial.algorithms) * len(trial.seeds) for _, _, trial in tries)
        purpose = ", which decide who goes on" if count < len(runs) else ""
        say(f"beforehand {several(before, 'trial')} of learning rates{purpose}")
    if runs[0].compute.measured:
        say("Steps take what they really take on this machine, so no run will repeat.")
    if scaling := preview_scale_warning(sweep, results):
        print(f"{scaling}.", file=sys.stderr)
    try:
        require_workload(runs)
        require_memory(runs)
        missing_runs(with_earlier_rates(sweep, results), results)
    except UserError as fault:  # the file itself is right
        print(fault, file=sys.stderr)
