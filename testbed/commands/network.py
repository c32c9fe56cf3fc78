"""`testbed network`: lists networks, describes and draws one, or checks a file."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.errors import UserError
from testbed.paths import NETWORKS
from testbed.terminal.console import out, say, show

if TYPE_CHECKING:
    from testbed.spec.network.topology import Topology

MAX_FORMER_NAMES = 30
"""former names of sites that are printed; none are if there are more."""

network = typer.Typer(no_args_is_help=True, help="List networks, draw one, or check your own.")


@network.command("list")
def list_networks() -> None:
    """List the networks that an experiment can name."""
    from testbed.spec.network.topology import load_topology
    from testbed.terminal.network_table import listed

    show(listed(load_topology(path) for path in sorted(NETWORKS.glob("*.yaml"), key=lambda path: path.stem)))


@network.command("show")
def show_network(
    name: Annotated[
        str,
        typer.Argument(
            help="A name, a file (./mine.yaml, regions.csv, Abilene.gml), or one of topohub (topozoo/Abilene).",
            show_default=False,
        ),
    ],
    output: Annotated[Path, typer.Option(help="The folder to write the drawing to.")] = Path("results/networks"),
) -> None:
    """Describe a network, and draw it."""
    from testbed.analysis.figures.network_map import draw_network
    from testbed.terminal.network_table import summary

    found = _found(name)
    show(summary(found, out.width))
    print()
    if 0 < len(found.former) <= MAX_FORMER_NAMES:
        names = ", ".join(f"{former} ({site})" for former, site in found.former.items())
        say(f"Files may also use the names of version 0.1.0: {names}.\n")
    try:
        drawn = draw_network(found, output)
    except OSError as error:
        raise UserError(f"{output}: {error.strerror}; use another --output folder") from None
    for path in drawn:
        print(path)


@network.command("check")
def check_network(
    file: Annotated[Path, typer.Argument(help="A network's file.", show_default=False)],
) -> None:
    """Check a network's file, and say what it describes. Nothing is written."""
    from testbed.analysis.text.network import headline
    from testbed.spec.network.topology import load_topology

    found = load_topology(file)
    print(f"{file}: {headline(found)}" + ("; the experiment must set the rates" if found.lacks_rates else ""))


def _found(name: str) -> Topology:
    """Return the network of that name; UserError or SpecError if there is none."""
    from pydantic import ValidationError

    from testbed.spec.network.topology import is_network_file, load_topology, partial_topology
    from testbed.spec.parsing.diagnostics import faults_of

    if is_network_file(name):
        return load_topology(Path(name))
    try:
        return partial_topology(name, [NETWORKS])
    except ValidationError as error:
        faults = faults_of(error, "", lambda place: 1)
        raise UserError("\n".join(str(fault) if fault.file else fault.message for fault in faults)) from None
