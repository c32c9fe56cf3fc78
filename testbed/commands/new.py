"""`testbed new`: create an algorithm or experiment from a template."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Annotated

import typer

from testbed.terminal.console import echo_unwrapped

new = typer.Typer(no_args_is_help=True, help="Create an algorithm or experiment from a template.")


@new.command("algorithm")
def new_algorithm(
    name: Annotated[str, typer.Argument(help="Algorithm name, such as my_idea.", show_default=False)],
    out_dir: Annotated[
        Path | None,
        typer.Option("--directory", "--folder", help="Output directory; default: algorithms/ in a checkout, else ./"),
    ] = None,
) -> None:
    """Create a working, commented algorithm and its test."""
    from testbed.templates.generate import create_algorithm

    for line in create_algorithm(name, Path.cwd(), out_dir).format_summary():
        echo_unwrapped(line)


@new.command("experiment")
def new_experiment(
    file: Annotated[Path, typer.Argument(help="Output file, such as first.yaml.", show_default=False)],
    template: Annotated[str, typer.Option("--template", "--like", help="Built-in experiment to copy.")] = "template",
) -> None:
    """Create a working experiment file with commented settings."""
    from testbed.templates.generate import create_experiment

    path = create_experiment(file, template)
    echo_unwrapped(f"wrote {path}")
    quoted = shlex.quote(str(path))
    echo_unwrapped(f"simulate (fast): testbed run {quoted} --engine sim")
    echo_unwrapped(f"emulate:         testbed run {quoted}")
