"""`testbed models`: list the built-in models and their payload sizes."""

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
    """Size of a model for a given dataset. Field names are JSON keys."""

    name: str
    data: str
    parameters: int
    bytes: int
    """Payload size of a model or gradient, in float32."""
    takes: tuple[str, ...]
    about: str


def models(
    data: Annotated[
        str | None, typer.Option("--dataset", "--data", help="Dataset; default: each model's usual dataset.")
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """List the models with their parameter counts and sizes."""
    from testbed.terminal.console import show

    infos = described(data)
    if as_json:
        print(json.dumps([dataclasses.asdict(info) for info in infos], indent=1))
        return
    table = listed(infos)
    if omitted := left_out(infos):
        table = Group(table, Text(f"\nIncompatible with {data}: {', '.join(omitted)}"))
    show(table)


def described(data: str | None) -> list[Described]:
    """Describe each model that is compatible with `data`, or all models on their default datasets if it is None.

    Raises:
        UserError: If the dataset is unknown.
    """
    from testbed.spec.user_code import resolved, unknown_name
    from testbed.workload.datasets.registry import DATASETS, source
    from testbed.workload.layout import dimension, layout_path
    from testbed.workload.models.registry import MODELS

    data = data and resolved(data, Path.cwd())
    try:
        metadata = source(data) if data else None
    except KeyError:
        raise UserError(unknown_name(str(data), "a dataset", DATASETS)) from None
    pairs = {name: data or model.usual for name, model in MODELS.items()}
    if data and metadata:
        pairs = {name: data for name in pairs if not MODELS[name].misfit(data, metadata)}
    if not all(layout_path(*pair).exists() for pair in pairs.items()):
        import torch  # noqa: F401  avoids starting a subprocess per model
    sizes = {name: dimension(name, dataset) for name, dataset in pairs.items()}
    return [
        Described(name, pairs[name], size, 4 * size, tuple(MODELS[name].takes), MODELS[name].about)
        for name, size in sizes.items()
    ]


def left_out(infos: list[Described]) -> list[str]:
    """Return the names of the built-in models that are not in `infos`."""
    from testbed.workload.models.registry import MODELS

    return [name for name in MODELS if name not in [info.name for info in infos]]


def listed(infos: list[Described]) -> RenderableType:
    """Return the models as a table."""
    from testbed.spec.parsing.units import SIZE, format_quantity

    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim")
    for heading in ("name", "dataset"):
        table.add_column(heading, no_wrap=True)
    for heading in ("parameters", "size"):
        table.add_column(heading, justify="right", no_wrap=True)
    table.add_column("input", max_width=8)
    table.add_column("description", ratio=1)
    for info in infos:
        size = format_quantity(float(f"{info.bytes:.3g}"), SIZE)
        table.add_row(info.name, info.data, f"{info.parameters:,}", size, ", ".join(info.takes), info.about)
    return table
