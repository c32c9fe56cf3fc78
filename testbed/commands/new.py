"""`testbed new`: create an algorithm or experiment from a template."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Annotated

import typer

from testbed.terminal.console import say_whole

new = typer.Typer(no_args_is_help=True, help="Create an algorithm or experiment from a template.")


@new.command("algorithm")
def new_algorithm(
    name: Annotated[str, typer.Argument(help="Algorithm name, such as my_idea.", show_default=False)],
    folder: Annotated[
        Path | None,
        typer.Option("--directory", "--folder", help="Output directory; default: algorithms/ in a checkout, else ./"),
    ] = None,
) -> None:
    """Create a working, commented algorithm and its test."""
    from testbed.templates.generate import start_algorithm

    for line in start_algorithm(name, Path.cwd(), folder).advice():
        say_whole(line)


@new.command("experiment")
def new_experiment(
    file: Annotated[Path, typer.Argument(help="Output file, such as first.yaml.", show_default=False)],
    template: Annotated[str, typer.Option("--template", "--like", help="Built-in experiment to copy.")] = "template",
) -> None:
    """Create a working experiment file with commented settings."""
    from testbed.templates.generate import start_experiment

    path = start_experiment(file, template)
    say_whole(f"wrote {path}")
    quoted = shlex.quote(str(path))
    say_whole(f"simulate (fast): testbed run {quoted} --engine sim")
    say_whole(f"emulate:         testbed run {quoted}")
