"""`testbed atlas`: rank algorithms across networks, or add one to the ranking."""

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import EXPERIMENT, EngineOption, Jobs, OutputPage, ResultsDir, Timeout
from testbed.commands.run import handle_interrupt
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS
from testbed.terminal.console import echo, echo_unwrapped
lazy from testbed.runner.experiment import ExecutionOptions
lazy from testbed.terminal.listener import ProgressListener
lazy from testbed.tools.studies.atlas import add_to_atlas, write_atlas
lazy from testbed.tools.studies.leaderboard import describe_rank


def atlas(
    file: Annotated[Path, typer.Argument(help="An experiment file with a matrix.")] = EXPERIMENTS / "atlas.yaml",
    add: Annotated[
        str | None,
        typer.Option(rich_help_panel=EXPERIMENT, metavar="NAME", help="Name or file of an algorithm to run and rank."),
    ] = None,
    engine: EngineOption = None,
    results: ResultsDir = Path("results"),
    page: OutputPage = Path("atlas.md"),
    jobs: Jobs = None,
    timeout: Timeout = 3600,
    only: Annotated[
        list[str] | None,
        typer.Option(
            rich_help_panel=EXPERIMENT,
            metavar="AXIS=VALUE",
            help="Use only these configurations; repeatable. The built-in atlas defaults to its published ones.",
        ),
    ] = None,
) -> None:
    """Write a page that ranks algorithms by network.

    Requires the finished runs of the experiment. With --add, run one more algorithm in every configuration and print
    its rank instead.
    """
    if add is None:
        write_atlas(file, results, page, engine, only or ())
        echo_unwrapped(str(page))
        return
    if not add.strip():
        raise UserError("--add is empty; expected an algorithm such as my_idea")
    if engine:
        raise UserError("--add always uses the engine in the experiment file; omit --engine")
    with handle_interrupt():
        standings = add_to_atlas(add, file, results, ExecutionOptions(jobs, timeout), ProgressListener(), only or ())
    for standing in standings:
        echo(f"{', '.join(standing.values.values())}: {describe_rank(standing)}")
