"""`testbed network`: list, describe and validate networks."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from testbed.errors import UserError
from testbed.paths import NETWORKS
from testbed.terminal.console import CONSOLE, echo, show

if TYPE_CHECKING:
    from testbed.spec.network.topology import Topology

MAX_LEGACY_NAMES = 30
"""Unused; kept for code that imports it."""

SetOption = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="KEYS", help="Network keys in YAML, such as 'units: {rtt: ms}'.", show_default=False),
]

network = typer.Typer(no_args_is_help=True, help="List, describe and validate networks.")


@network.command("list")
def list_networks() -> None:
    """List the built-in networks."""
    from testbed.spec.network.topology import load_topology
    from testbed.terminal.network_table import build_network_table

    paths = sorted(NETWORKS.glob("*.yaml"), key=lambda path: path.stem)
    show(build_network_table(map(load_topology, paths)))


@network.command("show")
def show_network(
    name: Annotated[
        str, typer.Argument(help="Name, file (./wan.yaml, regions.csv, Abilene.gml) or TopoHub key (topozoo/Abilene).")
    ],
    output: Annotated[Path, typer.Option(help="Output directory for the map.")] = Path("results/networks"),
    settings: SetOption = None,
) -> None:
    """Describe a network and plot its map."""
    from testbed.analysis.figures.network_map import save_network_map
    from testbed.terminal.network_table import render_network

    topology = _load_network(name, _parse_settings(settings or []))
    for text in topology.format_imports():
        echo(f"{text}\n")
    show(render_network(topology, CONSOLE.width))
    print()
    try:
        paths = save_network_map(topology, output)
    except OSError as error:
        raise UserError(f"{output}: {error.strerror}; use another --output directory") from None
    for path in paths:
        print(path)


@network.command("check")
def check_network(
    file: Annotated[Path, typer.Argument(help="A network file.", show_default=False)], settings: SetOption = None
) -> None:
    """Validate and summarise a network file. Writes nothing."""
    from testbed.analysis.text.network import describe_topology
    from testbed.spec.network.topology import load_topology

    topology = load_topology(file, _parse_settings(settings or []))
    suffix = f"; the experiment must set the {topology.bandwidth_key}" if topology.has_missing_rates else ""
    print(f"{file}: {describe_topology(topology)}{suffix}")
    for text in filter(None, (*topology.format_imports(), topology.rates_note)):
        echo(text)


def _parse_settings(settings: list[str]) -> dict[str, Any]:
    """Parse the values of `--set`. A later key replaces an earlier one."""
    from testbed.spec.parsing.diagnostics import raise_diagnostics
    from testbed.spec.parsing.yaml_loader import parse_yaml

    keys: dict[str, Any] = {}
    for text in settings:
        document = parse_yaml(text if text.lstrip().startswith("{") else f"{{{text}}}", "--set")
        raise_diagnostics(document.diagnostics, "--set")
        if None in document.value.values():
            raise UserError(f"--set {text}: expected KEY: VALUE, such as --set 'units: {{rtt: ms}}'")
        keys |= document.value
    return keys


def _load_network(name: str, overrides: dict[str, Any]) -> Topology:
    """Load a network by name or path, with some keys replaced.

    Raises:
        UserError: If the network is unknown or invalid.
    """
    from pydantic import ValidationError

    from testbed.spec.network.topology import is_network_file, load_topology, parse_partial_topology
    from testbed.spec.parsing.diagnostics import to_diagnostics

    if is_network_file(name):
        return load_topology(Path(name), overrides)
    try:
        return parse_partial_topology({"use": name, **overrides} if overrides else name, [NETWORKS])
    except ValidationError as error:
        diagnostics = to_diagnostics(error, "", lambda location: 1)
        raise UserError("\n".join(str(item) if item.file else item.message for item in diagnostics)) from None
