"""`testbed serve`: browse results in a web interface."""

import os
import re
import sys
from errno import EACCES, EADDRINUSE
from ipaddress import ip_address
from pathlib import Path
from socket import AF_INET, AF_INET6, create_server, getfqdn, gethostname, socket
from typing import Annotated

import typer
lazy from uvicorn import Config, Server

from testbed.commands.options import check_path
from testbed.errors import UserError
lazy from testbed.tools.dashboard.host_check import ANY_ADDRESS
lazy from testbed.tools.dashboard.server import LOOPBACK, create_app

DEFAULT_RESULTS = Path("results")
SHUTDOWN_TIMEOUT = 3
"""Seconds to wait for pending requests at shutdown."""


def serve(
    results: Annotated[Path, typer.Argument(callback=check_path, help="Results directory.")] = DEFAULT_RESULTS,
    host: Annotated[str, typer.Option(help="The address to listen on.")] = "127.0.0.1",
    port: Annotated[int, typer.Option(min=0, max=65535, help="The port to listen on; 0 picks a free port.")] = 8000,
    allow_host: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Additional host name to accept; can be repeated.")
    ] = None,
) -> None:
    """Browse results and active runs in a web interface."""
    is_awaited = results == DEFAULT_RESULTS and not os.path.lexists(results)  # the first experiment creates it
    if not is_awaited and not results.is_dir():
        raise UserError(f"{results} is not a directory; run an experiment first, or pass its results directory")
    for name in allow_host or ():
        if not re.fullmatch(r"[\w.*-]+", name):
            raise UserError(f'--allow-host: "{name}" is not a host name; omit scheme and port, as in "lab.example.org"')
    with _listen(host, port) as listener:
        address, bound_port = listener.getsockname()[:2]
        loopback = ip_address(address).is_loopback
        url_host = f"[{host}]" if ":" in host else host
        if loopback or ip_address(address).is_unspecified:
            url_host = "localhost"
        external = [] if loopback else [ANY_ADDRESS, gethostname(), f"{gethostname()}.local", getfqdn()]
        app = create_app(results, [*LOOPBACK, address, host, *external, *(allow_host or ())])
        config = Config(app, log_level="warning", access_log=False, timeout_graceful_shutdown=SHUTDOWN_TIMEOUT)
        typer.echo(f"http://{url_host}:{bound_port} is serving {results}; press Ctrl-C to stop")
        try:
            Server(config).run([listener])
        except KeyboardInterrupt:
            raise typer.Exit(130) from None


def _listen(host: str, port: int) -> socket:
    if not host:  # an empty host would bind to all interfaces
        raise UserError('--host is empty; pass a local address such as "127.0.0.1", or omit it')
    try:
        return create_server((host, port), family=AF_INET6 if ":" in host else AF_INET)
    except OSError as error:
        errno = error.errno or 0  # negative if name resolution failed
    except TypeError:  # the name cannot be IDNA-encoded
        errno = -1
    cause = os.strerror(errno) if errno > 0 else "unknown host"
    option = "--port" if errno in (EADDRINUSE, EACCES) else "--host"
    raise UserError(f"cannot listen on {host}, port {port}: {cause}; use another {option}")


if __name__ == "__main__":
    try:
        typer.run(serve)
    except UserError as error:
        print(error, file=sys.stderr)
        sys.exit(2)
