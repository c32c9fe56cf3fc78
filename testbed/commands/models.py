"""`testbed models`: the models, and how many bytes each sends over the network."""

from __future__ import annotations

import dataclasses
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from testbed.errors import UserError


@dataclass(frozen=True)
class Described:
    """A model on a data set."""

    name: str
    data: str
    parameters: int
    bytes: int
    """of all parameters as float32: the size of a model or a gradient on the wire."""
    takes: tuple[str, ...]
    about: str


def models(
    data: Annotated[
        str | None, typer.Option(help="A data set; default: the one that each model is usually trained on.")
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """List the models, with their parameters and size on the wire."""
    from testbed.terminal.console import show

    found = described(data)
    if as_json:
        print(json.dumps([dataclasses.asdict(one) for one in found], indent=1))
        return
    table = listed(found)
    if left := left_out(found):
        note = f"\nLeft out, as they cannot be trained on {data}: {', '.join(left)}"
        table = Group(table, Text(note))
    show(table)


def described(data: str | None) -> list[Described]:
    """Describe every model that fits a data set, or every model on its usual one. UserError for an unknown data set."""
    from testbed.spec.user_code import resolved, unknown_name
    from testbed.workload.datasets.registry import DATASETS, source
    from testbed.workload.layout import dimension, layout_path
    from testbed.workload.models.registry import MODELS

    data = data and resolved(data, Path.cwd())
    try:
        known = source(data) if data else None
    except KeyError:
        raise UserError(unknown_name(str(data), "a data set", DATASETS)) from None
    pairs = {name: data or model.usual for name, model in MODELS.items()}
    if data and known:
        pairs = {name: data for name in pairs if not MODELS[name].misfit(data, known)}
    if not all(layout_path(*pair).exists() for pair in pairs.items()):
        import torch  # noqa: F401  once for all of them, where each would ask another process
    sizes = {name: dimension(name, where) for name, where in pairs.items()}
    return [
        Described(name, pairs[name], size, 4 * size, tuple(MODELS[name].takes), MODELS[name].about)
        for name, size in sizes.items()
    ]


def left_out(found: list[Described]) -> list[str]:
    """Return the names of all models that are not in `found`."""
    from testbed.workload.models.registry import MODELS

    return [name for name in MODELS if name not in [one.name for one in found]]


def listed(found: list[Described]) -> RenderableType:
    """Return the models as a table."""
    from testbed.spec.parsing.units import SIZE, format_quantity

    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim")
    for heading in ("name", "data"):
        table.add_column(heading, no_wrap=True)
    for heading in ("parameters", "size"):
        table.add_column(heading, justify="right", no_wrap=True)
    table.add_column("takes", max_width=8)
    table.add_column("about", ratio=1)
    for one in found:
        weight = format_quantity(float(f"{one.bytes:.3g}"), SIZE)
        table.add_row(one.name, one.data, f"{one.parameters:,}", weight, ", ".join(one.takes), one.about)
    return table
