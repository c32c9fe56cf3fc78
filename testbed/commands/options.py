"""Arguments and options shared by several commands."""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from testbed.errors import UserError

EXPERIMENT, EXECUTION = "Experiment options", "Execution options"
"""Help section headings for commands with many options."""


class Engine(StrEnum):
    """Values of `--engine`; see `testbed.spec.engines`."""

    virtual = "virtual"
    sim = "sim"
    live = "live"


def _parse_engine(name: str) -> Engine:
    from testbed.spec.parsing.diagnostics import format_unknown

    if name not in list(Engine):
        raise typer.BadParameter(format_unknown(name, "an engine", Engine))
    return Engine(name)


def check_path(path: Path) -> Path:
    """Return `path`, rejecting names that the file system cannot look up, such as overlong ones."""
    try:
        path.exists()
    except OSError as error:
        raise typer.BadParameter(f"{error.strerror}; use another path") from None
    return path


File = Annotated[Path, typer.Argument(help="An experiment file.", show_default=False)]


def reject_engine_option(folder: Path, engine: Engine | None) -> None:
    """Reject `--engine` when the argument is a results directory."""
    if engine is not None:
        raise UserError(f"--engine requires an experiment file, but {folder} is a results directory")


EngineOption = Annotated[
    Engine | None,
    typer.Option(
        "--engine", parser=_parse_engine, metavar=f"[{'|'.join(Engine)}]",
        rich_help_panel=EXPERIMENT, help="Override the file's engine; results are stored in <experiment>-<engine>.",
    ),
]  # fmt: skip
ResultsDir = Annotated[
    Path, typer.Option("--results", callback=check_path, rich_help_panel=EXECUTION, help="Results directory.")
]
Jobs = Annotated[
    int | None,
    typer.Option(
        "--jobs",
        "-j",
        "--at-once",
        min=1,
        metavar="N",
        rich_help_panel=EXECUTION,
        help="Parallel runs; default: CPU count.",
    ),
]
Timeout = Annotated[
    float,
    typer.Option(
        "--timeout", "--limit", min=1, metavar="SECONDS", rich_help_panel=EXECUTION, help="Wall-clock limit per run."
    ),
]
OutputPage = Annotated[Path, typer.Option("--output", "--page", callback=check_path, help="Markdown file to write.")]
