"""`testbed atlas`: rank algorithms across networks, or add one to the ranking."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import WHAT, AtOnce, Limit, OtherEngine, OutputPage, ResultsFolder
from testbed.commands.run import interruptible
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS
from testbed.terminal.console import say, say_whole


def atlas(
    file: Annotated[Path, typer.Argument(help="An experiment file with a matrix.")] = EXPERIMENTS / "atlas.yaml",
    add: Annotated[
        str | None,
        typer.Option(rich_help_panel=WHAT, metavar="NAME", help="Name or file of an algorithm to run and rank."),
    ] = None,
    engine: OtherEngine = None,
    results: ResultsFolder = Path("results"),
    page: OutputPage = Path("atlas.md"),
    jobs: AtOnce = None,
    timeout: Limit = 3600,
) -> None:
    """Write a page that ranks algorithms by network.

    Requires the finished runs of the experiment. With --add, run one more algorithm in every combination and print its
    rank instead.
    """
    from testbed.runner.experiment import Options
    from testbed.runner.studies.atlas import add_to_atlas, write_atlas
    from testbed.terminal.listener import RunsInTerminal

    if add is None:
        write_atlas(file, results, page, engine)
        say_whole(str(page))
        return
    if not add.strip():
        raise UserError("--add is empty; expected an algorithm such as my_idea")
    if engine:
        raise UserError("--add always uses the engine in the experiment file; omit --engine")
    from testbed.analysis.text.sweep import standing_in_words

    with interruptible():
        standings = add_to_atlas(add, file, results, Options(jobs, timeout), RunsInTerminal())
    for standing in standings:
        say(f"{', '.join(standing.values.values())}: {standing_in_words(standing)}")
