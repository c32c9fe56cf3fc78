"""`testbed serve`: all results in a browser."""

from __future__ import annotations

import os
import re
import sys
from errno import EACCES, EADDRINUSE
from ipaddress import ip_address
from pathlib import Path
from socket import AF_INET, AF_INET6, create_server, getfqdn, gethostname, socket
from typing import Annotated

import typer

from testbed.commands.options import can_be
from testbed.errors import UserError

USUAL = Path("results")
"""Where commands write to that are told nothing else."""
GRACE = 3
"""Seconds that answers may still take when the server is told to end."""


def serve(
    results: Annotated[Path, typer.Argument(callback=can_be, help="Results; one experiment's are enough.")] = USUAL,
    host: Annotated[str, typer.Option(help="The address to listen on.")] = "127.0.0.1",
    port: Annotated[int, typer.Option(min=0, max=65535, help="The port to listen on; 0 takes a free one.")] = 8000,
    allow_host: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Also answer to this host name; can be repeated.")
    ] = None,
) -> None:
    """Show all results in a browser, also while runs go on. ^C ends it."""
    if not results.is_dir():
        raise UserError(f"{results} is no folder of results; run an experiment first, or name the folder it wrote to")
    for name in allow_host or ():
        if not re.fullmatch(r"[\w.*-]+", name):
            raise UserError(f'--allow-host: "{name}" is not a host name; omit scheme and port, like "lab.example.org"')
    with _listener(host, port) as listener:
        from uvicorn import Config, Server

        from testbed.web.host_check import ANY_ADDRESS
        from testbed.web.server import LOOPBACK, application

        address, number = listener.getsockname()[:2]
        own = ip_address(address).is_loopback
        shown = "localhost" if own or ip_address(address).is_unspecified else f"[{host}]" if ":" in host else host
        typer.echo(f"http://{shown}:{number} shows all results in {results}; ^C ends it")
        external = [] if own else [ANY_ADDRESS, gethostname(), f"{gethostname()}.local", getfqdn()]
        pages = application(results, [*LOOPBACK, address, host, *external, *(allow_host or ())])
        config = Config(pages, log_level="warning", access_log=False, timeout_graceful_shutdown=GRACE)
        try:
            Server(config).run([listener])
        except KeyboardInterrupt:
            raise typer.Exit(130) from None


def _listener(host: str, port: int) -> socket:
    if not host:  # which would be every address of this machine
        raise UserError('--host is empty; write an address of this machine, like "127.0.0.1", or leave it out')
    try:
        return create_server((host, port), family=AF_INET6 if ":" in host else AF_INET)
    except OSError as error:
        number = error.errno or 0  # negative where the name cannot be resolved
    except TypeError:  # no host can have this name
        number = -1
    why = os.strerror(number) if number > 0 else "there is no such host"
    other = "--port" if number in (EADDRINUSE, EACCES) else "--host"
    raise UserError(f"cannot listen on {host}, port {port}: {why}; take another {other}")


if __name__ == "__main__":
    try:
        typer.run(serve)
    except UserError as error:
        print(error, file=sys.stderr)
        sys.exit(2)
