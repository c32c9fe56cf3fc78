"""`testbed new`: files to start from."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Annotated

import typer

from testbed.terminal.console import say_whole

new = typer.Typer(no_args_is_help=True, help="Write an algorithm or an experiment to start from.")


@new.command("algorithm")
def new_algorithm(
    name: Annotated[str, typer.Argument(help="Its name, like my_idea.", show_default=False)],
    folder: Annotated[
        Path | None,
        typer.Option(help="The folder to write to; default: algorithms/ in the project, or this one."),
    ] = None,
) -> None:
    """Write a working algorithm with comments, and its test."""
    from testbed.templates.generate import start_algorithm

    for line in start_algorithm(name, Path.cwd(), folder).advice():
        say_whole(line)


@new.command("experiment")
def new_experiment(
    file: Annotated[Path, typer.Argument(help="The file to write, like first.yaml.", show_default=False)],
    like: Annotated[str, typer.Option(help="The experiment of the project to start from.")] = "template",
) -> None:
    """Write a working experiment, with comments on its other settings."""
    from testbed.templates.generate import start_experiment

    path = start_experiment(file, like)
    say_whole(f"wrote {path}")
    written = shlex.quote(str(path))
    say_whole(f"on a model of the network, at once:  testbed run {written} --engine sim")
    say_whole(f"on an emulated one:                  testbed run {written}")
