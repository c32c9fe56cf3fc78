"""`testbed mininet`: Mininet's prompt on an experiment's network."""

from __future__ import annotations

import sys

import typer

from testbed.commands.options import File
from testbed.errors import UserError


def mininet(file: File) -> None:
    """Open Mininet's prompt on an experiment's network.

    It runs inside a guest. Give programs an end (ping -c 2): the clock jumps from packet to packet, so Ctrl-C may not
    be delivered.
    """
    from testbed.engines.preflight import require_kernel
    from testbed.engines.virtual.mininet_cli import open_prompt
    from testbed.runner.loading import read_single

    if not sys.stdin.isatty():
        raise UserError("the prompt needs a terminal, and stdin is not one")
    _, runs = read_single(file)
    raise typer.Exit(open_prompt(require_kernel(runs), runs[0]))
