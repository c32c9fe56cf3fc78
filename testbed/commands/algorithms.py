"""`testbed algorithms`: list algorithms and their hyperparameters."""

from typing import Annotated

import typer

from testbed.terminal.console import CONSOLE, render_plain, show
lazy from testbed.node.algorithm_info import describe_algorithms
lazy from testbed.spec.builtin_algorithms import resolve_algorithm_name
lazy from testbed.spec.catalogue import is_path
lazy from testbed.terminal.algorithm_list import format_json, render_algorithms, render_details


def algorithms(
    names: Annotated[
        list[str] | None,
        typer.Argument(help="Algorithms to show in full, or files (./my_idea.py) to include.", show_default=False),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """List the algorithms, or describe some in full."""
    requested = [resolve_algorithm_name(name) for name in names or []]
    descriptions = describe_algorithms(requested)
    if as_json:
        print(format_json(descriptions))
    elif not all(map(is_path, requested)):
        show(render_details(descriptions))
    elif CONSOLE.is_terminal:
        show(render_algorithms(descriptions))
    else:  # wide enough for whole summaries
        print(render_plain(render_algorithms(descriptions), 120))
