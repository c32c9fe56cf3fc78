"""`testbed report`: compare runs that are done."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import Engine, OtherEngine, ResultsFolder, can_be, refuse_engine
from testbed.errors import UserError
from testbed.terminal.console import say_whole

if TYPE_CHECKING:
    from testbed.runner.comparison import Comparison


def report(
    file: Annotated[
        Path, typer.Argument(callback=can_be, help="An experiment file, or a folder of results.", show_default=False)
    ],
    results: ResultsFolder = Path("results"),
    engine: OtherEngine = None,
    target: Annotated[
        str | None,
        typer.Option(
            metavar="TARGET",
            show_default=False,
            help='Another target than the file\'s: "75 %", 0.75, "loss 0.5". The report has a folder of its own.',
        ),
    ] = None,
    paper: Annotated[bool, typer.Option("--paper", help="Write tables and figures for a paper, too.")] = False,
) -> None:
    """Compare the finished runs of an experiment."""
    if target is not None and not target.strip():
        raise UserError('--target is empty; write it like "80 %", or leave it out for the file\'s own')
    if file.is_dir():
        comparison = _of_folder(file, engine, target or "")
    elif not file.suffix and not file.exists():
        raise UserError(f"there are no results in {file}; run the experiment first, or give its file")
    else:
        comparison = _of_experiment(file, results, engine, target or "")
    if paper:
        folder, count = comparison.write_paper()
        say_whole(f"{folder}: {count} files")


def _of_experiment(file: Path, results: Path, engine: Engine | None, target: str) -> Comparison:
    from testbed.runner.experiment import begun, conclude
    from testbed.runner.loading import run_command
    from testbed.terminal.listener import Terminal

    sweep = begun(file, engine, results)
    comparison = conclude(sweep, results, Terminal(), target)
    if comparison is None:
        command = run_command(file, engine, results)
        raise UserError(f"{results / sweep.name} holds no finished run; run the experiment again: {command}")
    return comparison


def _of_folder(given: Path, engine: Engine | None, target: str) -> Comparison:
    from testbed.runner.comparison import compare_one
    from testbed.runner.experiment import tell
    from testbed.terminal.listener import Terminal

    folder = given.resolve()  # "." has no name
    refuse_engine(given, engine)
    if not any(folder.glob("*/seed=*")):
        one = next((path.parents[1] for path in sorted(folder.glob("*/*/seed=*"))), None)
        if one is None:
            raise UserError(f"{given} holds no runs; give an experiment's own folder")
        raise UserError(f"{given} holds several experiments; give one of them, like {given / one.name}, or its file")
    comparison = compare_one(folder)
    if comparison is None:
        raise UserError(f"{given} holds no finished run that can be read; run the experiment again")
    return tell(comparison, Terminal(), target)
