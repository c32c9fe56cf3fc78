"""Renaming of a plan, so that interactive tools show a network as its Mininet script defines it."""

import re
from collections import Counter
from dataclasses import replace

from testbed.network.model import Network
from testbed.network.plan import Plan, Port, VethEnd, VethPair
from testbed.network.script import Script, ScriptPort

_NODE_NAME = re.compile(r"\w[\w.-]*", re.ASCII)
_INTERFACE_NAME = re.compile(r"\w[\w.-]{0,14}", re.ASCII)


def use_script_names(plan: Plan, network: Network) -> Plan:
    """Return `plan` with the node names, interface names, port numbers and link order of the network's script.

    Names that Linux or the CLI would reject are not used. Interface indices, addresses, port names and the order of
    the nodes do not change. The result has no `expectations`, so it cannot be probed.
    """
    plan = replace(plan, expectations=())
    if network.script is None:
        return plan
    nodes = _name_nodes(plan, network.script)
    ports = _find_script_ports(plan, network.script)
    ends = _rename_interfaces(plan, nodes, ports)

    def rename_port(port: Port) -> Port:
        if port.ifb is not None:
            port = replace(port, ifb=replace(port.ifb, source=ends[port.ifb.source.index]))
        return replace(port, node=nodes[port.node], interface=ends[port.index].interface)

    pairs = [VethPair(ends[veth.a.index], ends[veth.b.index]) for veth in plan.veth_pairs]
    return replace(
        plan,
        routers=tuple(replace(router, name=nodes[router.name]) for router in plan.routers),
        hosts=tuple(replace(host, name=nodes[host.name], router=nodes[host.router]) for host in plan.hosts),
        veth_pairs=_sort_links(pairs, ports, network.script),
        routes=tuple(replace(route, node=nodes[route.node]) for route in plan.routes),
        ports=tuple(map(rename_port, plan.ports)),
    )


def _name_nodes(plan: Plan, script: Script) -> dict[str, str]:
    """Return the new name of each node. The router of a host's own site is not in the script, and keeps its name."""
    names = {host.name: host.name for host in plan.hosts}
    names |= {router.name: router.name for router in plan.routers}
    routers = {router.site: router.name for router in plan.routers}
    for node in script.nodes:
        current = node.name if node.kind == "host" else routers.get(node.name, "")
        if current in names and _NODE_NAME.fullmatch(node.original) and node.original not in names:
            names[current] = node.original
    return names


def _find_script_ports(plan: Plan, script: Script) -> dict[int, ScriptPort]:
    """Return the script's port for each interface that has one, by interface index."""
    sites = {router.name: router.site for router in plan.routers}
    ports = {}
    for veth in plan.veth_pairs:
        for end, peer in ((veth.a, veth.b), (veth.b, veth.a)):
            port = script.get_port(sites.get(end.node, end.node), sites.get(peer.node, peer.node))
            if port is not None:
                ports[end.index] = port
    return ports


def _rename_interfaces(plan: Plan, nodes: dict[str, str], ports: dict[int, ScriptPort]) -> dict[int, VethEnd]:
    """Return the renamed interfaces by index."""
    hosts = {host.name for host in plan.hosts}
    counts = Counter(port.interface for port in ports.values())
    ends = {}
    for veth in plan.veth_pairs:
        for end in (veth.a, veth.b):
            port = ports.get(end.index)
            is_host = end.node in hosts
            if port is not None and (is_host or port.node not in hosts):
                is_unique = is_host or counts[port.interface] == 1  # switches share a namespace
                if is_unique and _INTERFACE_NAME.fullmatch(port.interface):
                    end = replace(end, interface=port.interface)
                if not is_host and plan.controller is None:  # a user's controller has its own numbering
                    end = replace(end, ofport=port.number)
            ends[end.index] = replace(end, node=nodes[end.node])
    return ends


def _sort_links(pairs: list[VethPair], ports: dict[int, ScriptPort], script: Script) -> tuple[VethPair, ...]:
    """Order the links and their ends as in the script, followed by the links that it does not have."""
    positions = {port: position for position, port in enumerate(script.ports)}

    def locate(end: VethEnd) -> int:
        if end.index not in ports:
            return len(positions)
        return positions[ports[end.index]]

    oriented = [VethPair(*sorted((veth.a, veth.b), key=locate)) for veth in pairs]
    return tuple(sorted(oriented, key=lambda veth: locate(veth.a)))
