"""`testbed run`: carry out an experiment and compare its runs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import WHAT, WHERE, AtOnce, File, Limit, OtherEngine, ResultsFolder
from testbed.terminal.console import say, say_whole, several

if TYPE_CHECKING:
    from testbed.runner.experiment import Options
    from testbed.spec.sweep import Sweep


def run(
    file: File,
    engine: OtherEngine = None,
    again: Annotated[
        bool, typer.Option("--again", rich_help_panel=WHAT, help="Repeat finished runs that other code has made.")
    ] = False,
    keep_going: Annotated[
        bool,
        typer.Option(
            "--keep-going", rich_help_panel=WHAT,
            help="Train even if the emulated network measures outside its tolerance; such runs are marked.",
        ),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", rich_help_panel=WHAT, help="Only list the runs, and how long they may take.")
    ] = False,
    results: ResultsFolder = Path("results"),
    at_once: AtOnce = None,
    limit: Limit = 3600,
    cluster: Annotated[
        str,
        typer.Option(
            envvar="TESTBED_CLUSTER", metavar="ADDRESS", rich_help_panel=WHERE,
            help="The Dask scheduler whose workers carry out the runs.",
        ),
    ] = "",
) -> None:  # fmt: skip
    """Run an experiment's algorithms and seeds, then compare them.

    Finished runs are repeated if you have changed their algorithm, model, data or image, or if new seeds would be
    pooled with runs of another revision. Replaced runs are kept until `testbed clean --superseded`.
    """
    from testbed.runner.experiment import Options, run_experiment
    from testbed.runner.loading import read_experiment
    from testbed.terminal.listener import Terminal

    sweep = read_experiment(file, engine)
    options = Options(at_once, limit, keep_going, again, cluster)
    if dry_run:
        _list_runs(sweep, results, options)
        return
    with interruptible():
        outcome = run_experiment(sweep, results, options, Terminal())
    if outcome.failed:
        raise typer.Exit(1)


@contextmanager
def interruptible() -> Iterator[None]:
    """End the command on ^C, and say that finished runs are kept."""
    try:
        yield
    except KeyboardInterrupt:
        typer.echo("interrupted; finished runs are kept, the same command goes on from here", err=True)
        raise typer.Exit(130) from None


def _list_runs(sweep: Sweep, results: Path, options: Options) -> None:
    """Print how long each run may take on this machine, longest first, and all of them together."""
    from testbed.analysis.durations import in_words
    from testbed.runner.executor import ThisMachine
    from testbed.runner.experiment import plan
    from testbed.runner.forecast import beyond_limit, forecast_of

    planned = plan(sweep, results, options)
    runs = planned.specs
    if planned.trials and any(part.experiment.tune and part.experiment.tune.finalists for part in sweep.parts):
        say("trials decide which algorithms go on; until then the first ones stand for them")
    forecast = forecast_of(sweep.runs, results)
    runs.sort(key=forecast.seconds, reverse=True)
    for run in runs:
        say_whole(f"{in_words(forecast.seconds(run)):>8}  {run.title} seed {run.seed}")
    parallel = ThisMachine(None, options.at_once, options.limit).side_by_side(sweep.first.engine)
    total = in_words(forecast.makespan(runs, parallel))
    doubt = "" if forecast.learnt else "; a guess, as no similar run has finished yet"
    say(f"{several(len(runs), 'run')}, about {total} with {parallel} in parallel{doubt}")
    if warning := beyond_limit(runs, forecast, options.limit):
        say(warning)
    if options.cluster:
        say(f"that is on this machine; {options.cluster} was not asked")
