"""Flow table computation.

Paths come from `testbed.network.routes`, so that routed and SDN networks forward identically.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from testbed.network.model import Network
from testbed.network.plan import Plan
from testbed.network.routes import find_site_paths

SITE_PREFIX_LENGTH = 16
"""Prefix length of a site's subnet."""


@dataclass(frozen=True)
class Flow:
    """The forwarding action for one destination."""

    port: int
    """Output port number."""
    host_mac: str = ""
    """MAC address of the attached host; empty if the port connects to another switch."""


type FlowTable = dict[tuple[str, int], Flow]
"""Flows by destination (address, prefix length)."""
type Adjacency = Mapping[tuple[str, str], int]
"""Output port by (site, neighbouring site)."""


def build_host_flows(plan: Plan, ports: Mapping[str, int]) -> dict[str, FlowTable]:
    """Build the flows to directly attached hosts, by switch name. `ports` maps interfaces to port numbers."""
    tables: dict[str, FlowTable] = {router.name: {} for router in plan.routers}
    hosts = {host.name for host in plan.hosts}
    for veth in plan.veth_pairs:
        for local, peer in ((veth.a, veth.b), (veth.b, veth.a)):
            if peer.node in hosts:
                tables[local.node][peer.address, 32] = Flow(ports[local.interface], peer.mac)
    return tables


def build_site_flows(plan: Plan, network: Network, adjacency: Adjacency) -> dict[str, FlowTable]:
    """Build the flows to all sites reachable over `adjacency`, by switch name."""
    links = tuple(link for link in network.links if {(link.a, link.b), (link.b, link.a)} <= adjacency.keys())
    paths = find_site_paths(replace(network, links=links))
    tables: dict[str, FlowTable] = {}
    for source in plan.routers:
        routes = {target: paths[source.site].get(target.site, []) for target in plan.routers}
        tables[source.name] = {
            (target.address, SITE_PREFIX_LENGTH): Flow(adjacency[path[0], path[1]])
            for target, path in routes.items()
            if len(path) > 1
        }
    return tables
