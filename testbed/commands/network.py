"""`testbed network`: list, describe and validate networks."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.errors import UserError
from testbed.paths import NETWORKS
from testbed.terminal.console import CONSOLE, echo, show

if TYPE_CHECKING:
    from testbed.spec.network.topology import Topology

MAX_LEGACY_NAMES = 30
"""Maximum number of legacy site names to print. Longer lists are omitted."""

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
) -> None:
    """Describe a network and plot its map."""
    from testbed.analysis.figures.network_map import save_network_map
    from testbed.terminal.network_table import render_network

    topology = _load_network(name)
    show(render_network(topology, CONSOLE.width))
    print()
    if 0 < len(topology.legacy_names) <= MAX_LEGACY_NAMES:
        names = ", ".join(f"{alias} ({site})" for alias, site in topology.legacy_names.items())
        echo(f"Site names from version 0.1.0 are also accepted: {names}.\n")
    try:
        paths = save_network_map(topology, output)
    except OSError as error:
        raise UserError(f"{output}: {error.strerror}; use another --output directory") from None
    for path in paths:
        print(path)


@network.command("check")
def check_network(file: Annotated[Path, typer.Argument(help="A network file.", show_default=False)]) -> None:
    """Validate and summarise a network file. Writes nothing."""
    from testbed.analysis.text.network import describe_topology
    from testbed.spec.network.topology import load_topology

    topology = load_topology(file)
    suffix = "; the experiment must set the bandwidth" if topology.has_missing_rates else ""
    print(f"{file}: {describe_topology(topology)}{suffix}")


def _load_network(name: str) -> Topology:
    """Load a network by name or path.

    Raises:
        UserError: If the network is unknown or invalid.
    """
    from pydantic import ValidationError

    from testbed.spec.network.topology import is_network_file, load_topology, parse_partial_topology
    from testbed.spec.parsing.diagnostics import to_diagnostics

    if is_network_file(name):
        return load_topology(Path(name))
    try:
        return parse_partial_topology(name, [NETWORKS])
    except ValidationError as error:
        diagnostics = to_diagnostics(error, "", lambda location: 1)
        raise UserError("\n".join(str(item) if item.file else item.message for item in diagnostics)) from None
