"""Arguments and options that several commands take."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from testbed.errors import UserError

WHAT, WHERE = "What is run", "Where, and for how long"
"""Headings in the help of commands with many options."""


class Engine(StrEnum):
    """What runs experiments: real packets in a guest, a model of the network, or real packets in real time."""

    virtual = "virtual"
    sim = "sim"
    live = "live"


def _engine(word: str) -> Engine:
    from testbed.spec.parsing.diagnostics import unknown

    if word not in list(Engine):
        raise typer.BadParameter(unknown(word, "an engine", Engine))
    return Engine(word)


def can_be(path: Path) -> Path:
    """Return the path if it could exist; some names are refused by every file system."""
    try:
        path.exists()
    except OSError as error:
        raise typer.BadParameter(f"{error.strerror}; use another path") from None
    return path


File = Annotated[Path, typer.Argument(help="An experiment file.", show_default=False)]


def refuse_engine(folder: Path, engine: Engine | None) -> None:
    """Raise UserError for another engine than that of finished runs."""
    if engine is not None:
        raise UserError(f"--engine goes with an experiment file; {folder} holds the results of one engine")


OtherEngine = Annotated[
    Engine | None,
    typer.Option(
        "--engine", parser=_engine, metavar=f"[{'|'.join(Engine)}]",
        rich_help_panel=WHAT, help="Use this engine instead of the file's; results then lie in <experiment>-<engine>.",
    ),
]  # fmt: skip
ResultsFolder = Annotated[
    Path, typer.Option("--results", callback=can_be, rich_help_panel=WHERE, help="The folder of all results.")
]
AtOnce = Annotated[
    int | None, typer.Option(min=1, rich_help_panel=WHERE, help="Runs in parallel; default: one per core.")
]
Limit = Annotated[
    float, typer.Option(min=1, rich_help_panel=WHERE, help="Seconds of this machine's time that a run may take.")
]
