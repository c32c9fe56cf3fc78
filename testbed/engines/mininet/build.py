"""Construction of a running Mininet network from a plan.

`testbed.network.planner` chooses the names, addresses and routes. This module creates them in the kernel, and
`shaping.py` then adds the qdiscs. Both send the netlink messages that `ip` and `tc` would send, because
starting a process for each setting is slow.

The network supports the standard Mininet API, including `net.get`, `net.links`, `node.cmd`, `net.pingAll` and the CLI.
"""

import os
import socket
import struct
import time
from collections.abc import Mapping
from itertools import chain
from types import MappingProxyType
from typing import Any

from testbed.engines.mininet import netlink
from testbed.engines.mininet.links import LOOPBACK_IFINDEX, NlLink, add_address, pack_mac, read_oper_states
from testbed.engines.mininet.mininet_compat import Mininet
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.netlink import pack_attr
from testbed.engines.mininet.nodes import NlHost, NlNode, NlRouter
from testbed.network.model import Channel
from testbed.network.plan import HostUpdate, Plan, VethEnd
from testbed.network.sysctl import TCP_MEMORY_FRACTION

# See rtnetlink(7).
_RTA_DST = 1
_RTA_GATEWAY = 5
_RTA_PREFSRC = 7
_RTA_MULTIPATH = 9
_RTNEXTHOP = struct.Struct("=HBBi")
_RT_TABLE_MAIN = 254
_RTPROT_STATIC = 4
_RT_SCOPE_UNIVERSE = 0
_RTN_UNICAST = 1
_NDA_DST = 1
_NDA_LLADDR = 2
_NUD_PERMANENT = 0x80

_UP_TIMEOUT = 30.0
"""Timeout in seconds for interfaces to come up. The kernel updates their state once per second."""
_UP_POLL_INTERVAL = 0.05
_MAX_BACKLOG = 1_000_000
"""CPU backlog limit in packets. All interfaces share it, and in virtual time many links deliver simultaneously."""


class NlMininet(Mininet):  # type: ignore[misc]
    """A Mininet network with routers in addition to hosts."""

    def __init__(self) -> None:
        self.routers: list[NlNode] = []
        self.fabric: Any = None
        """The `testbed.engines.mininet.sdn.fabric.Fabric` of an SDN network, otherwise None."""
        super().__init__(build=False, link=NlLink, host=NlHost, controller=None)

    def add_router(self, router: NlNode) -> None:
        """Register a site's router, or the switch that replaces it."""
        self.routers.append(router)
        self.nameToNode[router.name] = router

    def __iter__(self) -> Any:
        return (node.name for node in chain(self.hosts, self.routers, self.controllers))  # routers include switches

    def __len__(self) -> int:
        return len(self.hosts) + len(self.routers) + len(self.controllers)

    def stop(self) -> None:
        """Stop all nodes. The kernel deletes the links along with their namespaces."""
        self.links.clear()
        self.switches.clear()
        super().stop()
        for router in self.routers:
            router.terminate()
        if self.fabric is not None:
            self.fabric.stop()
            self.fabric = None


def build_network(plan: Plan, namespaces: Mapping[str, int] = MappingProxyType({})) -> NlMininet:
    """Build and start an unshaped network. On failure, everything created so far is removed.

    Requires permission to create network namespaces.

    Args:
        plan: Network to build.
        namespaces: File descriptors of existing network namespaces, by host. The hosts take ownership of them.

    Raises:
        OSError: If the kernel rejects a request.
        TimeoutError: If an interface does not come up.
    """
    net = NlMininet()
    try:
        _add_routers(net, plan)
        for host in plan.hosts:
            net.addHost(host.name, ip=None, namespace=namespaces.get(host.name))
        _write_sysctls(net, plan)
        for veth in plan.veth_pairs:
            net.addLink(veth.a.node, veth.b.node, cls=NlLink, veth=veth)
        _flush(net)
        configure_routing(net, plan)
        _configure_packet_sizes(net, plan)
        _flush(net)
        _wait_until_up(net, plan)
        if net.fabric is not None:
            net.fabric.start()
        net.built = True  # otherwise, Mininet would assign its own addresses
        net.start()
    except BaseException:
        net.stop()
        raise
    return net


def configure_routing(net: NlMininet, plan: Plan) -> None:
    """Queue the neighbour entries and routes of all nodes."""
    if plan.controller is not None:
        _join_subnet(net, plan, plan.controller.static_arp)
        return
    _add_neighbours(net, plan)
    _add_loopback_addresses(net, plan)
    _add_routes(net, plan)


def raise_network_limits(stored_fraction: float = 1.0) -> None:
    """Raise the global TCP memory and CPU backlog limits, whose defaults are sized for a single host.

    Call this only on a dedicated machine, such as a guest. The `min` and `pressure` thresholds of `tcp_mem` are set to
    the same value, because in between the kernel stops growing buffers without reporting memory pressure.

    Args:
        stored_fraction: Bytes of memory in use per byte that TCP accounts for. It is below 1 if pages are shared.
    """
    num_pages = int(os.sysconf("SC_PHYS_PAGES") / stored_fraction)
    pressure = int(num_pages * TCP_MEMORY_FRACTION)
    maximum = (pressure + num_pages) // 2
    with open("/proc/sys/net/ipv4/tcp_mem", "w") as file:
        file.write(f"{pressure} {pressure} {maximum}")
    with open("/proc/sys/net/core/netdev_max_backlog", "w") as file:
        file.write(str(_MAX_BACKLOG))


def update_hosts(net: NlMininet, update: HostUpdate) -> None:
    """Give all hosts new packet and buffer sizes, which also apply to their open connections."""
    for host in net.hosts:
        for setting in update.sysctls:
            if setting.hosts and not setting.optional:
                host.write_sysctl(setting.key, setting.value)
        for interface in host.intfList():
            interface.set_gso_max_segs(update.gso_max_segs)
        host.netlink.flush()
        with use_netns(host.namespace), open("/proc/sys/net/ipv4/route/flush", "w") as file:
            file.write("1")  # a socket reads the GSO limit when it looks up its route


def get_address(host: NlNode) -> str:
    """Return the IPv4 address of a node."""
    return str(host.IP())


def get_namespace_fd(node: NlNode) -> int:
    """Return the node's network namespace descriptor, for setns(2). The caller must not close it."""
    return node.namespace


def _add_routers(net: NlMininet, plan: Plan) -> None:
    """Add a Linux router for each site, or an Open vSwitch bridge if the network uses SDN."""
    if plan.sdn_network is None:
        for router in plan.routers:
            net.add_router(NlRouter(router.name, address=router.address))
        return

    from testbed.engines.mininet.sdn.fabric import Fabric, NlSwitch  # lazy import: only SDN networks need it

    if plan.controller is None:
        net.fabric = Fabric(plan)
    else:
        from testbed.engines.mininet.sdn.user_fabric import UserFabric

        net.fabric = UserFabric(plan)
    for router in plan.routers:
        net.add_router(NlSwitch(router.name, net.fabric))


def _flush(net: NlMininet) -> None:
    """Send the queued netlink requests of all nodes."""
    for node in net.values():
        node.netlink.flush()


def _write_sysctls(net: NlMininet, plan: Plan) -> None:
    """Write the sysctls. Call this before creating interfaces, which inherit the defaults."""
    if plan.max_window is not None:
        _raise_rmem_max(plan.max_window)
    routers = [router for router in net.routers if router.has_ip]
    for setting in plan.sysctls:
        nodes = []
        if setting.hosts:
            nodes += net.hosts
        if setting.routers:
            nodes += routers
        for node in nodes:
            try:
                node.write_sysctl(setting.key, setting.value)
            except PermissionError:
                if not setting.optional:
                    raise


def _raise_rmem_max(size: int) -> None:
    """Raise `rmem_max` to at least `size` bytes. The handshake fixes a window scale that allows for this limit."""
    with open("/proc/sys/net/core/rmem_max", "r+") as file:
        current = int(file.read())
        file.seek(0)
        file.write(str(max(current, size)))


def _add_neighbours(net: NlMininet, plan: Plan) -> None:
    """Queue a permanent neighbour entry at both ends of each link, so that no packet waits for ARP."""
    for veth in plan.veth_pairs:
        for local, peer in ((veth.a, veth.b), (veth.b, veth.a)):
            node = net.get(local.node)
            if node.has_ip:
                _add_neighbour(node, local, peer)


def _add_loopback_addresses(net: NlMininet, plan: Plan) -> None:
    for router in plan.routers:
        node = net.get(router.name)
        if node.has_ip:
            add_address(node, LOOPBACK_IFINDEX, router.address, 32)


def _add_routes(net: NlMininet, plan: Plan) -> None:
    """Queue the routes between the sites, and the default route of each host."""
    addresses = {router.name: router.address for router in plan.routers}
    for route in plan.routes:
        node = net.get(route.node)
        _add_route(node, route.prefix, route.prefix_length, route.gateway, addresses[route.node], route.multipath)
    for host in plan.hosts:
        _add_route(net.get(host.name), "0.0.0.0", 0, host.gateway, host.address)


def _join_subnet(net: NlMininet, plan: Plan, static_arp: bool) -> None:
    """Let all hosts address each other directly, even if a script gave them addresses with different prefixes."""
    ends = [end for end in _list_ends(plan) if net.get(end.node).has_ip]
    for local in ends:
        node = net.get(local.node)
        _add_route(node, "0.0.0.0", 0, local.address, local.address)  # a local gateway makes all targets on-link
        for peer in ends:
            if static_arp and peer is not local:
                _add_neighbour(node, local, peer)


def _add_neighbour(node: NlNode, local: VethEnd, peer: VethEnd) -> None:
    """Queue the equivalent of `ip neigh replace ADDRESS lladdr MAC dev INTERFACE nud permanent`."""
    body = struct.pack("=BxxxiHBB", socket.AF_INET, local.index, _NUD_PERMANENT, 0, 0)  # struct ndmsg
    body += pack_attr(_NDA_DST, socket.inet_aton(peer.address))
    body += pack_attr(_NDA_LLADDR, pack_mac(peer.mac))
    label = f"{node.name}: neighbour {peer.address} on {local.interface}"
    node.netlink.post(netlink.RTM_NEWNEIGH, netlink.CREATE | netlink.REPLACE, body, label)


def _add_route(
    node: NlNode, prefix: str, prefix_length: int, gateway: str, source: str, multipath: tuple[str, ...] = ()
) -> None:
    """Queue a route with `source` as the preferred source address for locally generated packets."""
    body = struct.pack(
        "=8BI",  # struct rtmsg
        socket.AF_INET,
        prefix_length,
        0,  # any source
        0,  # any type of service
        _RT_TABLE_MAIN,
        _RTPROT_STATIC,
        _RT_SCOPE_UNIVERSE,
        _RTN_UNICAST,
        0,  # no flags
    )
    if prefix_length:
        body += pack_attr(_RTA_DST, socket.inet_aton(prefix))
    if multipath:
        body += pack_attr(_RTA_MULTIPATH, b"".join(map(_pack_next_hop, multipath)))
    else:
        body += pack_attr(_RTA_GATEWAY, socket.inet_aton(gateway))
    body += pack_attr(_RTA_PREFSRC, socket.inet_aton(source))
    label = f"{node.name}: route {prefix}/{prefix_length} via {gateway}"
    node.netlink.post(netlink.RTM_NEWROUTE, netlink.CREATE | netlink.EXCL, body, label)


def _pack_next_hop(gateway: str) -> bytes:
    """Encode `nexthop via GATEWAY`, with the default flags, weight and interface."""
    attribute = pack_attr(_RTA_GATEWAY, socket.inet_aton(gateway))
    return _RTNEXTHOP.pack(_RTNEXTHOP.size + len(attribute), 0, 0, 0) + attribute


def _configure_packet_sizes(net: NlMininet, plan: Plan) -> None:
    """Queue the MTU of every interface, and the GSO limit of the hosts, which create the packets."""
    hosts = {host.name for host in plan.hosts}
    has_default_mtu = plan.framing == Channel()
    for end in _list_ends(plan):
        interface = net.get(end.node).nameToIntf[end.interface]
        if not has_default_mtu:
            interface.set_mtu(plan.framing.mtu)
        if end.node in hosts:
            interface.set_gso_max_segs(plan.gso_max_segs)


def _list_ends(plan: Plan) -> list[VethEnd]:
    ends = []
    for veth in plan.veth_pairs:
        ends += [veth.a, veth.b]
    return ends


def _wait_until_up(net: NlMininet, plan: Plan) -> None:
    """Wait until the plan's interfaces are operational. They drop packets until the kernel detects the carrier.

    Other interfaces may stay down, such as the `tunl0` that the ipip module adds to every namespace.
    """
    deadline = time.monotonic() + _UP_TIMEOUT
    pending = _select_down(net, _list_ends(plan))
    while pending:
        if time.monotonic() > deadline:
            names = ", ".join(f"{end.node} ({end.interface})" for end in pending)
            raise TimeoutError(f"interfaces still down after {_UP_TIMEOUT:.0f} s on {names}")
        time.sleep(_UP_POLL_INTERVAL)
        pending = _select_down(net, pending)


def _select_down(net: NlMininet, ends: list[VethEnd]) -> list[VethEnd]:
    """Return the interfaces that are not operational."""
    names = {end.node for end in ends}
    states = {}  # by netlink socket, because switches share a namespace
    for node in net.values():
        if node.name in names and node.netlink not in states:
            states[node.netlink] = read_oper_states(node)
    down = []
    for end in ends:
        is_up = states[net.get(end.node).netlink].get(end.index)
        if not is_up:
            down.append(end)
    return down
