"""`testbed mininet`: open the Mininet CLI on a network."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.network import SetOption, holds_experiment, load_for_emulation, parse_settings
from testbed.errors import UserError
lazy from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
lazy from testbed.engines.preflight import require_kernel
lazy from testbed.engines.virtual.mininet_cli import open_mininet_cli
lazy from testbed.runner.loading import find_builtin_experiment


def mininet(
    file: Annotated[
        str,
        typer.Argument(metavar="NETWORK", help="Name, Mininet script, network file or experiment.", show_default=False),
    ],
    settings: SetOption = None,
    timeout: Annotated[float, typer.Option(min=1, help="Wall-clock seconds allowed for piped commands.")] = 600,
) -> None:
    """Open the Mininet CLI on a network.

    Piped commands are executed in turn.
    The CLI runs inside a guest, in virtual time, and needs no root.
    """
    is_experiment = holds_experiment(find_builtin_experiment(Path(file)) or Path(file))
    source = load_for_emulation(str(file), parse_settings(settings or []), is_experiment)
    if source.network.forwarding == "sdn" and (message := check_sdn_dependencies()):
        raise UserError(message)
    commands = None
    if not sys.stdin.isatty():
        commands = sys.stdin.read().splitlines()
        if not commands:
            raise UserError("the Mininet CLI needs a terminal, or commands on standard input")
    raise typer.Exit(open_mininet_cli(require_kernel([]), source, commands, timeout))
