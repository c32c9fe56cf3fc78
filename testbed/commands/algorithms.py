"""`testbed algorithms`: list algorithms and their hyperparameters."""

from __future__ import annotations

from typing import Annotated

import typer

from testbed.terminal.console import show


def algorithms(
    names: Annotated[
        list[str] | None,
        typer.Argument(help="Algorithms to show in full, or files (./my_idea.py) to include.", show_default=False),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """List the algorithms and their hyperparameters."""
    from testbed.node.algorithm_info import describe_algorithms
    from testbed.spec.catalogue import is_path
    from testbed.terminal.algorithm_list import format_json, render_algorithms, render_details

    requested = names or []
    descriptions = describe_algorithms(requested)
    if as_json:
        print(format_json(descriptions))
    else:
        show(render_algorithms(descriptions) if all(map(is_path, requested)) else render_details(descriptions))
