"""Validation of the Host header, which keeps other websites from reading results through DNS rebinding."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from ipaddress import ip_address
from urllib.parse import urlsplit

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

ANY_ADDRESS = "<address>"
"""An allowed host that matches every IP address. Unlike a name, an address cannot be rebound."""


class HostCheck:
    """Middleware that rejects requests unless their host matches one of `hosts`, which may contain `*`."""

    def __init__(self, app: ASGIApp, hosts: Sequence[str]) -> None:
        self._app = app
        self._patterns = [host.strip("[]").lower() for host in hosts]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan" or self._is_allowed(Headers(scope=scope).get("host", "")):
            await self._app(scope, receive, send)
            return
        message = "This host name is not allowed; use localhost, or start `testbed serve` with --allow-host NAME."
        await PlainTextResponse(message, 400)(scope, receive, send)

    def _is_allowed(self, header: str) -> bool:
        try:
            host = urlsplit(f"//{header}").hostname or ""
            if any(fnmatchcase(host, pattern) for pattern in self._patterns if pattern != ANY_ADDRESS):
                return True
            ip_address(host)
        except ValueError:
            return False
        return ANY_ADDRESS in self._patterns
