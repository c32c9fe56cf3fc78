"""Arguments and options shared by several commands."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from testbed.errors import UserError

WHAT, WHERE = "Experiment options", "Execution options"
"""Help section headings for commands with many options."""


class Engine(StrEnum):
    """Values of `--engine`; see `testbed.spec.engines`."""

    virtual = "virtual"
    sim = "sim"
    live = "live"


def _parse_engine(name: str) -> Engine:
    from testbed.spec.parsing.diagnostics import unknown

    if name not in list(Engine):
        raise typer.BadParameter(unknown(name, "an engine", Engine))
    return Engine(name)


def can_be(path: Path) -> Path:
    """Return `path`, rejecting names that the file system cannot look up, such as overlong ones."""
    try:
        path.exists()
    except OSError as error:
        raise typer.BadParameter(f"{error.strerror}; use another path") from None
    return path


File = Annotated[Path, typer.Argument(help="An experiment file.", show_default=False)]


def refuse_engine(folder: Path, engine: Engine | None) -> None:
    """Reject `--engine` when the argument is a results directory."""
    if engine is not None:
        raise UserError(f"--engine requires an experiment file, but {folder} is a results directory")


OtherEngine = Annotated[
    Engine | None,
    typer.Option(
        "--engine", parser=_parse_engine, metavar=f"[{'|'.join(Engine)}]",
        rich_help_panel=WHAT, help="Override the file's engine; results are stored in <experiment>-<engine>.",
    ),
]  # fmt: skip
ResultsFolder = Annotated[
    Path, typer.Option("--results", callback=can_be, rich_help_panel=WHERE, help="Results directory.")
]
AtOnce = Annotated[
    int | None,
    typer.Option(
        "--jobs",
        "-j",
        "--at-once",
        min=1,
        metavar="N",
        rich_help_panel=WHERE,
        help="Parallel runs; default: CPU count.",
    ),
]
Limit = Annotated[
    float,
    typer.Option(
        "--timeout", "--limit", min=1, metavar="SECONDS", rich_help_panel=WHERE, help="Wall-clock limit per run."
    ),
]
OutputPage = Annotated[Path, typer.Option("--output", "--page", callback=can_be, help="Markdown file to write.")]
