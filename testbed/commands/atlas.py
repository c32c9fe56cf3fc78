"""`testbed atlas`: which algorithm is first on which network, and where another one would stand."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import WHAT, AtOnce, Limit, OtherEngine, ResultsFolder, can_be
from testbed.commands.run import interruptible
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS
from testbed.terminal.console import say, say_whole


def atlas(
    file: Annotated[Path, typer.Argument(help="An experiment file with a matrix.")] = EXPERIMENTS / "atlas.yaml",
    add: Annotated[
        str | None,
        typer.Option(rich_help_panel=WHAT, metavar="NAME", help="Run this algorithm there: a name, or a file."),
    ] = None,
    engine: OtherEngine = None,
    results: ResultsFolder = Path("results"),
    page: Annotated[Path, typer.Option(callback=can_be, help="The page to write, in Markdown.")] = Path("atlas.md"),
    at_once: AtOnce = None,
    limit: Limit = 3600,
) -> None:
    """Write a page on who is first on which network.

    It needs finished runs of the file. With --add, run one more algorithm in every combination instead, and say where
    it stands.
    """
    from testbed.runner.experiment import Options
    from testbed.runner.studies.atlas import add_to_atlas, write_atlas
    from testbed.terminal.listener import RunsInTerminal

    if add is None:
        write_atlas(file, results, page, engine)
        say_whole(str(page))
        return
    if not add.strip():
        raise UserError("--add names no algorithm; write it like my_idea")
    if engine:
        raise UserError("--add is held against runs of the file's own engine; leave out --engine")
    from testbed.analysis.text.standing import standing_in_words

    with interruptible():
        found = add_to_atlas(add, file, results, Options(at_once, limit), RunsInTerminal())
    for one in found:
        say(f"{', '.join(one.values.values())}: {standing_in_words(one)}")
