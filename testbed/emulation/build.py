"""Build a running Mininet network from a plan.

The result keeps Mininet's own API: `net.get`, `net.links`, `node.cmd`, `net.pingAll`, the command line.
"""

from __future__ import annotations

import os
import socket
import struct
import time
from collections.abc import Mapping
from itertools import chain
from types import MappingProxyType
from typing import Any

from testbed.emulation import netlink
from testbed.emulation.links import LOOPBACK, NlLink, add_address, operating
from testbed.emulation.mininet_compat import Mininet
from testbed.emulation.netlink import attribute
from testbed.emulation.nodes import NlHost, NlNode, NlRouter
from testbed.network.plan import End, Plan
from testbed.network.sysctl import TCP_MEMORY_FRACTION

_RTA_DST, _RTA_GATEWAY, _RTA_PREFSRC = 1, 5, 7
_TABLE_MAIN, _PROTOCOL_STATIC, _SCOPE_UNIVERSE, _UNICAST = 254, 4, 0, 1
_NDA_DST, _NDA_LLADDR = 1, 2
_NUD_PERMANENT = 0x80
_UP_TIMEOUT = 30.0
"""seconds; the kernel updates the state of new interfaces once a second."""
_UP_POLL_INTERVAL = 0.05
_MAX_BACKLOG = 1_000_000
"""Packets. All interfaces share one backlog, and on a virtual clock many links deliver at the same instant."""


class NlMininet(Mininet):  # type: ignore[misc]
    """Mininet with routers as well as hosts: `hosts` are the endpoints, `routers` forward between them."""

    def __init__(self) -> None:
        self.routers: list[NlNode] = []
        self.fabric: Any = None
        """A `testbed.emulation.sdn.fabric.Fabric` if the routers are switches, else None."""
        super().__init__(build=False, link=NlLink, host=NlHost, controller=None)

    def add_router(self, router: NlNode) -> None:
        """Register a site's router, or the switch that replaces it."""
        self.routers.append(router)
        self.nameToNode[router.name] = router

    def __iter__(self) -> Any:
        return (node.name for node in chain(self.hosts, self.routers, self.switches, self.controllers))

    def __len__(self) -> int:
        return int(super().__len__()) + len(self.routers)

    def stop(self) -> None:
        """Stop all nodes. Links need no removal of their own: the kernel deletes them with their namespaces."""
        self.links.clear()
        super().stop()
        for router in self.routers:
            router.terminate()
        if self.fabric is not None:
            self.fabric.stop()
            self.fabric = None


def build(plan: Plan, namespaces: Mapping[str, int] = MappingProxyType({})) -> NlMininet:
    """Build and start the network of `plan`: every interface passes packets, nothing is shaped yet.

    `namespaces` maps hosts to descriptors of network namespaces that exist already; the host takes ownership of its
    descriptor. Needs permission to create network namespaces. Raises OSError that names what the kernel refused, and
    TimeoutError if interfaces do not come up; whatever was created by then is removed.
    """
    net = NlMininet()
    try:
        _add_routers(net, plan)
        for host in plan.hosts:
            net.addHost(host.name, ip=None, namespace=namespaces.get(host.name))
        _write_sysctls(net, plan)
        for wire in plan.wires:
            net.addLink(wire.a.node, wire.b.node, cls=NlLink, wire=wire)
        _flush(net)
        _add_neighbours_and_routes(net, plan)
        _limit_segments(net, plan)
        _flush(net)
        _wait_until_up(net)
        if net.fabric is not None:
            net.fabric.start()
        net.built = True
        net.start()
    except BaseException:
        net.stop()
        raise
    return net


def widen_tcp_memory() -> None:
    """Raise the global limits that Linux sizes for a single host: TCP memory and the CPU's packet backlog.

    Only for a dedicated machine such as a guest. The first two thresholds of `tcp_mem` are equal, because between them
    the kernel stops growing buffers without counting it as memory pressure.
    """
    pages = os.sysconf("SC_PHYS_PAGES")
    pressure = int(pages * TCP_MEMORY_FRACTION)
    with open("/proc/sys/net/ipv4/tcp_mem", "w") as file:
        file.write(f"{pressure} {pressure} {(pressure + pages) // 2}")
    with open("/proc/sys/net/core/netdev_max_backlog", "w") as file:
        file.write(str(_MAX_BACKLOG))


def address(host: NlNode) -> str:
    """The IPv4 address of a node."""
    return str(host.IP())


def namespace_fd(node: NlNode) -> int:
    """A descriptor of the node's network namespace, for setns. The node owns it, so do not close it."""
    return node.namespace


def _add_routers(net: NlMininet, plan: Plan) -> None:
    if plan.switched is not None:
        from testbed.emulation.sdn.fabric import Fabric, NlSwitch  # imported late: few networks need it

        net.fabric = Fabric(plan)
    for router in plan.routers:
        name, address = router.name, router.address
        net.add_router(NlSwitch(name, net.fabric) if net.fabric is not None else NlRouter(name, address=address))


def _flush(net: NlMininet) -> None:
    for node in net.values():
        node.netlink.flush()


def _write_sysctls(net: NlMininet, plan: Plan) -> None:
    """Write the sysctls. Must run before interfaces are created, because these copy the defaults."""
    routers = [router for router in net.routers if router.addressed]
    for setting in plan.sysctls:
        for node in (net.hosts if setting.hosts else []) + (routers if setting.routers else []):
            try:
                node.write_sysctl(setting.key, setting.value)
            except PermissionError:
                if not setting.convenient:
                    raise


def _add_neighbours_and_routes(net: NlMininet, plan: Plan) -> None:
    for wire in plan.wires:
        for near, far in ((wire.a, wire.b), (wire.b, wire.a)):
            if net.get(near.node).addressed:
                _add_neighbour(net.get(near.node), near, far)
    own = {router.name: router.address for router in plan.routers}
    for router in plan.routers:
        if net.get(router.name).addressed:
            add_address(net.get(router.name), LOOPBACK, router.address, 32)
    for route in plan.routes:
        _add_route(net.get(route.node), route.prefix, route.bits, route.gateway, own[route.node])
    for host in plan.hosts:
        _add_route(net.get(host.name), "0.0.0.0", 0, host.gateway, host.address)


def _add_neighbour(node: NlNode, near: End, far: End) -> None:
    body = struct.pack("=BxxxiHBB", socket.AF_INET, near.index, _NUD_PERMANENT, 0, 0)
    body += attribute(_NDA_DST, socket.inet_aton(far.address))
    body += attribute(_NDA_LLADDR, bytes.fromhex(far.mac.replace(":", "")))
    what = f"{node.name}: neighbour {far.address} on {near.interface}"
    node.netlink.post(netlink.NEWNEIGH, netlink.CREATE | netlink.REPLACE, body, what)


def _add_route(node: NlNode, prefix: str, bits: int, gateway: str, source: str) -> None:
    """Queue a route. The node's own packets leave with the address `source`, which others can reach."""
    body = struct.pack("=8BI", socket.AF_INET, bits, 0, 0, _TABLE_MAIN, _PROTOCOL_STATIC, _SCOPE_UNIVERSE, _UNICAST, 0)
    if bits:
        body += attribute(_RTA_DST, socket.inet_aton(prefix))
    body += attribute(_RTA_GATEWAY, socket.inet_aton(gateway))
    body += attribute(_RTA_PREFSRC, socket.inet_aton(source))
    what = f"{node.name}: route {prefix}/{bits} via {gateway}"
    node.netlink.post(netlink.NEWROUTE, netlink.CREATE | netlink.EXCL, body, what)


def _limit_segments(net: NlMininet, plan: Plan) -> None:
    hosts = {host.name for host in plan.hosts}
    for wire in plan.wires:
        for end in (wire.a, wire.b):
            if end.node in hosts:
                net.get(end.node).nameToIntf[end.interface].limit_segments(plan.segments)


def _wait_until_up(net: NlMininet) -> None:
    """Wait for every interface: one that is up silently drops all packets until the kernel has seen the carrier."""
    deadline = time.monotonic() + _UP_TIMEOUT
    waiting = list({node.netlink: node for node in net.values()}.values())  # switches share a namespace
    while waiting := [node for node in waiting if not all(operating(node).values())]:
        if time.monotonic() > deadline:
            names = ", ".join(str(node) for node in waiting)
            raise TimeoutError(f"interfaces still down after {_UP_TIMEOUT:.0f} s on {names}")
        time.sleep(_UP_POLL_INTERVAL)
