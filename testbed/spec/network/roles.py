"""Placement of non-worker roles, such as `roles: {monitor: w1, gg: [server, w2]}`.

A host with a role remains a worker. The exception is a server in a `sites` network, which trains only if listed in
`workers`. In presets, `w1`, `w2`, ... are always workers.
"""

import keyword
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Annotated, Any

from pydantic import Field, PlainValidator

from testbed.network.model import Network, Placement
from testbed.spec.network.placement import format_ambiguous_site, format_unknown_host
from testbed.spec.parsing.diagnostics import Issue, format_expected, quote, raise_issues, value_error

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


Roles = Annotated[dict[str, tuple[str, ...]], PlainValidator(_parse_roles), Field(examples=[EXAMPLE])]
"""Hosts of each explicitly placed role, in rank order."""


def resolve_roles(
    roles: Mapping[str, tuple[str, ...]], network: Network, resolve_site: Callable[[str], str] = str
) -> dict[str, tuple[str, ...]]:
    """Return the hosts of each role. A site stands for its only host, or for the server if that is there.

    Raises:
        ValidationError: Under `roles`, if a name is unknown or ambiguous.
    """
    sites = {site.name: site for site in network.sites}
    resolved = {}
    issues: list[Issue] = []
    for role, names in roles.items():
        hosts: list[str] = []
        for rank, name in enumerate(names):
            loc = ("roles", role) if len(names) == 1 else ("roles", role, rank)
            site = sites.get(resolve_site(name))
            if name in network.hosts:
                hosts.append(name)
            elif site is None:
                issues.append((loc, format_unknown_host(name, network.sites)))
            elif network.server in site.hosts:
                hosts.append(network.server)
            elif len(site.hosts) == 1:
                hosts.append(site.hosts[0])
            else:
                issues.append((loc, format_ambiguous_site(site, site.hosts)))
        if len(set(hosts)) < len(hosts):
            issues.append((("roles", role), "lists a host and its site; remove one."))
        resolved[role] = tuple(hosts)
    raise_issues(issues)
    return resolved


def with_roles(network: Network, roles: Mapping[str, tuple[str, ...]]) -> Network:
    """Return a copy of `network` with `roles` placed. A single server is stored only in `Network.server`."""
    servers = roles.get("server", ())
    placements = tuple(Placement(role, hosts) for role, hosts in roles.items() if role != "server" or len(hosts) > 1)
    return replace(network, server=servers[0] if servers else network.server, roles=placements)
