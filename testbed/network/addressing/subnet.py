"""Planning for a user's controller: one subnet, with the addresses, datapath IDs and port numbers of `mn --mac`."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network
from itertools import count

from testbed.network.model import Network
from testbed.network.plan import ConnectionLimit, Plan, Port, VethEnd, VethPair
from testbed.network.script import Script

SUBNET = IPv4Network("10.0.0.0/8")
_MAX_DPID = 2**64 - 1
_MAX_PORT = 0xFEFF


@dataclass(frozen=True)
class Numbering:
    """The identifiers that a controller sees."""

    dpids: Mapping[str, int]
    """Datapath ID by site. Other sites only model a host's own link, and are hidden from the controller."""
    ports: Mapping[tuple[str, str], int]
    """Port number by site and neighbouring host or site."""
    addresses: Mapping[str, str]
    """IPv4 address by host."""
    macs: Mapping[str, str]
    """MAC address by host."""
    replaced: tuple[str, ...] = ()
    """Descriptions of a script's identifiers that are missing, invalid or not unique, and of their replacements."""


def number_network(network: Network) -> Numbering:
    """Number a network as its script does, or else like a `Topo` that links its hosts before its switches."""
    hosts = sorted(network.hosts, key=_split_numbers)
    if network.script is not None:
        return _follow_script(network, network.script, hosts)
    return Numbering(
        dpids=_assign_dpids([site.name for site in network.sites]),
        ports=_assign_ports(network),
        addresses=dict(zip(hosts, _iter_addresses(), strict=False)),
        macs=dict(zip(hosts, _iter_macs(), strict=False)),
    )


def _follow_script(network: Network, script: Script, hosts: list[str]) -> Numbering:
    nodes = {node.name: node for node in script.nodes}
    switches = [site.name for site in network.sites if nodes[site.name].kind == "switch"]
    replaced = []

    def assign[T](label: str, wanted: Mapping[str, T | None], spares: Iterable[T]) -> dict[str, T]:
        """Give each name the value that it wants, or an unused one if that is None or taken."""
        reserved = set(wanted.values())
        unused = (value for value in spares if value not in reserved)
        owners: dict[T, str] = {}
        for name, value in wanted.items():
            if value is None or value in owners:
                value = next(unused)
                replaced.append(f"{name} has {label} {value}")
            owners[value] = name
        return {name: value for value, name in owners.items()}

    wanted_dpids = {name: _select_in_range(nodes[name].dpid, _MAX_DPID) for name in switches}
    dpids = assign("datapath ID", wanted_dpids, count(1))
    addresses = assign("address", {host: _parse_address(nodes[host].ip) for host in hosts}, _iter_addresses())
    wanted_macs = {host: _parse_mac(nodes[host].mac) for host in hosts if nodes[host].mac}
    for host, mac in zip(hosts, _iter_macs(), strict=False):
        wanted_macs.setdefault(host, mac)
    macs = assign("MAC address", wanted_macs, _iter_macs())
    ports = {}
    for switch in switches:
        numbers = {port.peer: _select_in_range(port.number, _MAX_PORT) for port in script.ports if port.node == switch}
        for peer, number in assign(f"{switch}'s port", numbers, count(1)).items():
            ports[switch, peer] = number
    return Numbering(dpids, ports, addresses, macs, tuple(replaced))


def _iter_addresses() -> Iterator[str]:
    return map(str, SUBNET.hosts())


def _iter_macs() -> Iterator[str]:
    return (number.to_bytes(6, "big").hex(":") for number in count(1))


def _select_in_range(number: int | None, maximum: int) -> int | None:
    return number if number is not None and 1 <= number <= maximum else None


def _parse_address(text: str) -> str | None:
    """Return an address without its prefix length, or None if a host cannot have it."""
    try:
        address = IPv4Address(text.partition("/")[0])
    except ValueError:
        return None
    if address.is_unspecified or address.is_loopback or address.is_multicast or address.is_reserved:
        return None
    return str(address)


def _parse_mac(text: str) -> str | None:
    """Return a MAC address in its canonical form, or None unless it is a unicast address."""
    if not re.fullmatch(r"([0-9a-f]{1,2}:){5}[0-9a-f]{1,2}|[0-9a-f]{12}", text, flags=re.IGNORECASE):
        return None
    octets = bytes.fromhex("".join(part.zfill(2) for part in text.split(":")))
    if octets[0] & 1 or not any(octets):
        return None
    return octets.hex(":")


def _split_numbers(name: str) -> list[str | int]:
    """Return a key for natural sorting, in which h2 precedes h10."""
    return [int(part) if part.isdecimal() else part for part in re.split(r"(\d+)", name)]


def _assign_dpids(sites: list[str]) -> dict[str, int]:
    """Return the first number in each site's name if these are all distinct and positive, or else its position."""
    numbers = {site: int(match[0]) for site in sites if (match := re.search(r"\d{1,18}", site))}
    if len(set(numbers.values()) - {0}) == len(sites):
        return numbers
    return {site: position for position, site in enumerate(sites, 1)}


def _assign_ports(network: Network) -> dict[tuple[str, str], int]:
    attachments = [(site.name, host) for site in network.sites for host in site.hosts]
    for link in network.links:
        attachments += [(link.a, link.b), (link.b, link.a)]
    counts: Counter[str] = Counter()
    ports = {}
    for site, neighbour in attachments:
        counts[site] += 1
        ports[site, neighbour] = counts[site]
    return ports


def move_to_one_subnet(plan: Plan, network: Network) -> Plan:
    """Return a routed plan of `network` with the same links and shaping, but renumbered and without gateways."""
    numbering = number_network(network)
    ends = _renumber_interfaces(plan, numbering)

    def move_limit(limit: ConnectionLimit) -> ConnectionLimit:
        subnets = [IPv4Network(subnet) for subnet in limit.subnets]
        hosts = [host.name for host in plan.hosts if any(IPv4Address(host.address) in subnet for subnet in subnets)]
        return replace(limit, subnets=tuple(f"{numbering.addresses[host]}/32" for host in hosts))

    def move_port(port: Port) -> Port:
        ifb = port.ifb and replace(port.ifb, source=ends[port.ifb.source.index])
        limits = tuple(map(move_limit, port.connection_limits))
        return replace(port, interface=ends[port.index].interface, ifb=ifb, connection_limits=limits)

    return replace(
        plan,
        routers=tuple(replace(router, dpid=numbering.dpids.get(router.site)) for router in plan.routers),
        hosts=tuple(replace(host, address=numbering.addresses[host.name], gateway="") for host in plan.hosts),
        veth_pairs=tuple(VethPair(ends[veth.a.index], ends[veth.b.index]) for veth in plan.veth_pairs),
        ports=tuple(map(move_port, plan.ports)),
    )


def _renumber_interfaces(plan: Plan, numbering: Numbering) -> dict[int, VethEnd]:
    """Return the new settings of each interface, by index."""
    sites = {router.name: router.site for router in plan.routers}
    ends = {}
    for veth in plan.veth_pairs:
        for end, peer in ((veth.a, veth.b), (veth.b, veth.a)):
            site = sites.get(end.node)
            if site is None:
                address = numbering.addresses[end.node]
                end = replace(end, address=address, prefix_length=SUBNET.prefixlen, mac=numbering.macs[end.node])
            elif site in numbering.dpids:
                number = numbering.ports[site, sites.get(peer.node, peer.node)]
                name = f"{site}-eth{number}"
                if not re.fullmatch(r"\w[\w.-]{0,14}", name, flags=re.ASCII):
                    name = f"port{end.index}"
                end = replace(end, interface=name, ofport=number)
            ends[end.index] = end
    return ends
