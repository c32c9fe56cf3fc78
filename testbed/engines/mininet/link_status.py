"""A replacement for `Mininet.configLinkStatus`, which would not restore the routes of a link."""

import errno
import time
from dataclasses import replace

from testbed.engines.mininet.build import NlMininet, configure_routing
from testbed.engines.mininet.links import NlIntf
from testbed.engines.mininet.nodes import NlNode
from testbed.network.plan import Plan

_SETTLING_TIME = 1.5
"""Seconds for the kernel, which checks carriers once per second, and then a controller to notice a change."""


def set_link_status(net: NlMininet, plan: Plan, src: str, dst: str, status: str) -> None:
    """Bring the link between two nodes or sites "up" or "down".

    Raises:
        ValueError: If there is no such link or status.
    """
    if status not in ("up", "down"):
        raise ValueError(f"the status is {status!r}; use up or down")
    interfaces = _find_interfaces(net, plan, src, dst)
    for interface in interfaces:
        interface.set_state(up=status == "up")
        interface.node.netlink.flush()
    time.sleep(_SETTLING_TIME)
    if status == "up":
        for interface in interfaces:
            if interface.node.has_ip:
                _restore_routing(net, plan, interface.node)


def _find_interfaces(net: NlMininet, plan: Plan, src: str, dst: str) -> list[NlIntf]:
    for first in _find_nodes(net, plan, src):
        for second in _find_nodes(net, plan, dst):
            if src != dst and (pairs := first.connectionsTo(second)):
                return [interface for pair in pairs for interface in pair]
    raise ValueError(f"there is no link between {src} and {dst}; list the links with: links")


def _find_nodes(net: NlMininet, plan: Plan, name: str) -> list[NlNode]:
    """Return the node with this name and the router of the site with this name, which may be a host's own site."""
    node = net.nameToNode.get(name)
    nodes = [] if node is None else [node]
    for router in plan.routers:
        if router.site == name or (node is not None and net.nameToNode.get(router.site) is node):
            nodes.append(net[router.name])
    if not nodes:
        raise ValueError(f"{name} is not in the network; list the names with: nodes")
    return nodes


def _restore_routing(net: NlMininet, plan: Plan, node: NlNode) -> None:
    """Add the routes and neighbour entries that the kernel deleted when an interface of `node` went down."""
    routes = tuple(route for route in plan.routes if route.node == node.name)
    hosts = tuple(host for host in plan.hosts if host.name == node.name)
    # The kernel rejects a multipath route if any next hop is down. No packets pass, because the peers stay down.
    down = [interface for interface in node.intfList() if not interface.isUp()]
    for interface in down:
        interface.set_state(up=True)
    configure_routing(net, replace(plan, routes=routes, hosts=hosts))
    for interface in down:
        interface.set_state(up=False)
    for other in net.values():
        try:
            other.netlink.flush()
        except OSError as error:
            if other is node and error.errno != errno.EEXIST:  # other nodes may have links that are still down
                raise
