"""Flow table computation.

Paths come from `testbed.network.routes`, so that routed and SDN networks forward identically.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TypeAlias

from testbed.network.model import Network
from testbed.network.plan import Plan
from testbed.network.routes import site_paths

SITE_BITS = 16
"""Prefix length of a site's subnet."""


@dataclass(frozen=True)
class Flow:
    """The forwarding action for one destination."""

    port: int
    """Output port number."""
    host: str = ""
    """MAC address of the attached host; empty if the port connects to another switch."""


Table: TypeAlias = dict[tuple[str, int], Flow]
"""Flows by destination (address, prefix length)."""
Joined: TypeAlias = Mapping[tuple[str, str], int]
"""Output port by (site, neighbouring site)."""


def to_hosts(plan: Plan, ports: Mapping[str, int]) -> dict[str, Table]:
    """Build the flows to directly attached hosts, by switch name. `ports` maps interfaces to port numbers."""
    tables: dict[str, Table] = {router.name: {} for router in plan.routers}
    hosts = {host.name for host in plan.hosts}
    for veth in plan.wires:
        for local, peer in ((veth.a, veth.b), (veth.b, veth.a)):
            if peer.node in hosts:
                tables[local.node][peer.address, 32] = Flow(ports[local.interface], peer.mac)
    return tables


def to_sites(plan: Plan, network: Network, adjacency: Joined) -> dict[str, Table]:
    """Build the flows to all sites reachable over `adjacency`, by switch name."""
    links = tuple(link for link in network.links if {(link.a, link.b), (link.b, link.a)} <= adjacency.keys())
    paths = site_paths(replace(network, links=links))
    tables: dict[str, Table] = {}
    for source in plan.routers:
        routes = {target: paths[source.site].get(target.site, []) for target in plan.routers}
        tables[source.name] = {
            (target.address, SITE_BITS): Flow(adjacency[path[0], path[1]])
            for target, path in routes.items()
            if len(path) > 1
        }
    return tables
