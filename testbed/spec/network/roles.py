"""Placement of non-worker roles, such as `roles: {monitor: w1, gg: [server, w2]}`.

A host with a role remains a worker. The exception is a server in a `sites` network, which trains only if listed in
`workers`. In presets, `w1`, `w2`, ... are always workers.
"""

from __future__ import annotations

import keyword
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Annotated, Any, TypeAlias

from pydantic import Field, PlainValidator

from testbed.network.model import Network, Placement
from testbed.spec.parsing.diagnostics import Issue, format_expected, format_unknown, quote, raise_issues, value_error

EXAMPLE = "{monitor: w1}"


def _parse_roles(value: Any) -> dict[str, tuple[str, ...]]:
    """Parse a mapping from roles to a host or a list of hosts."""
    if not isinstance(value, dict):
        raise value_error(f"a mapping of roles to hosts such as {EXAMPLE}", value)
    raise_issues(((role, *loc), text) for role, hosts in value.items() for loc, text in _check_role(role, hosts))
    return {role: (hosts,) if isinstance(hosts, str) else tuple(hosts) for role, hosts in value.items()}


def _check_role(role: str, hosts: Any) -> list[Issue]:
    if role in ("worker", "workers"):
        return [((), 'reserved role name; list workers under "network.workers".')]
    if not role.isidentifier() or keyword.iskeyword(role):
        return [((), f'invalid role {quote(role)}; use the name of an algorithm method, e.g. "monitor".')]
    if isinstance(hosts, str):
        return []
    if not isinstance(hosts, list) or not hosts:
        return [((), format_expected("a host or a list of hosts such as [w1, w2]", hosts))]
    issues: list[Issue] = []
    for rank, host in enumerate(hosts):
        if not isinstance(host, str):
            issues.append(((rank,), format_expected("a host name", host)))
        elif host in hosts[:rank]:
            issues.append(((rank,), f'duplicate host "{host}".'))
    return issues


Roles: TypeAlias = Annotated[dict[str, tuple[str, ...]], PlainValidator(_parse_roles), Field(examples=[EXAMPLE])]
"""Hosts of each explicitly placed role, in rank order."""


def check_role_hosts(roles: Mapping[str, tuple[str, ...]], hosts: Collection[str]) -> list[Issue]:
    """Return an issue for each host in `roles` that is not in `hosts`."""
    return [
        ((role,) if len(members) == 1 else (role, rank), format_unknown(host, "a host of this network", hosts))
        for role, members in roles.items()
        for rank, host in enumerate(members)
        if host not in hosts
    ]


def with_roles(network: Network, roles: Mapping[str, tuple[str, ...]]) -> Network:
    """Return a copy of `network` with `roles` placed. A single server is stored only in `Network.server`."""
    servers = roles.get("server", ())
    placements = tuple(Placement(role, hosts) for role, hosts in roles.items() if role != "server" or len(hosts) > 1)
    return replace(network, server=servers[0] if servers else network.server, roles=placements)
