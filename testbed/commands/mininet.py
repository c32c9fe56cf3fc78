"""`testbed mininet`: open the Mininet CLI on an experiment's network."""

from __future__ import annotations

import sys

import typer

from testbed.commands.options import File
from testbed.errors import UserError


def mininet(file: File) -> None:
    """Open the Mininet CLI on an experiment's network.

    The CLI runs inside a guest. Use commands that terminate (ping -c 2): virtual time jumps from packet to packet, so
    Ctrl-C may not be delivered.
    """
    from testbed.engines.preflight import require_kernel
    from testbed.engines.virtual.mininet_cli import open_mininet_cli
    from testbed.runner.loading import read_single

    if not sys.stdin.isatty():
        raise UserError("the Mininet CLI needs a terminal, but stdin is not a TTY")
    _, runs = read_single(file)
    raise typer.Exit(open_mininet_cli(require_kernel(runs), runs[0]))
