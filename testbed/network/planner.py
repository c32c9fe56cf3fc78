"""Compute the plan of a network: names, addresses, routes and expected measurements.

Site S is 10.S.0.0/16. Its host h has the h-th /30 of that, counted from 0, with the router at .1 and the host at .2 of
it; the router's loopback address is 10.S.255.254. WAN link L is the L-th /30 of 172.16.0.0/12, also from 0.
"""

from __future__ import annotations

import math
import re
import unicodedata
from collections.abc import Sequence
from ipaddress import IPv4Address
from itertools import pairwise

from testbed.network import routes
from testbed.network.model import Change, Channel, Network, Site, Tcp
from testbed.network.plan import (
    FIRST_INDEX,
    MOST_SITES,
    End,
    Expectation,
    Host,
    Plan,
    Port,
    Route,
    Router,
    Wire,
)
from testbed.network.sysctl import largest_bdp, sysctls

_SITES = IPv4Address("10.0.0.0")
_WAN = IPv4Address("172.16.0.0")
_MOST_HOSTS, _MOST_LINKS = 16_383, 1 << 18
_INTERFACE_NAME = 15
_SEGMENTS = 10


def plan(network: Network, tcp: Tcp, changes: Sequence[Change] = ()) -> Plan:
    """Return the plan of `network` at the start of a run. Socket buffers also suffice for all `changes`.

    The same input gives the same plan. Raises ValueError if the network is not connected, if more than one link joins
    two sites, or if there are more sites, hosts or links than addresses.
    """
    _check(network)
    switched = network.forwarding == "sdn"
    layout = _Layout(network)
    expectations = _expectations(network, layout)
    later = [channel for change in changes for channel in (change.link.forward, change.link.backward)]
    lossy = any(0 < channel.loss < 1 for channel in [*(port.channel for port in layout.ports), *later])
    return Plan(
        routers=tuple(layout.routers.values()),
        hosts=tuple(layout.hosts.values()),
        wires=tuple(layout.wires),
        routes=() if switched else _routes(network, layout),
        ports=tuple(layout.ports),
        sysctls=sysctls(tcp, largest_bdp(network, changes)),
        segments=1 if lossy else _SEGMENTS,
        expectations=expectations,
        switched=network if switched else None,
    )


class _Layout:
    """Names, addresses and wires, assigned in file order."""

    def __init__(self, network: Network) -> None:
        self.routers: dict[str, Router] = {}
        """By site."""
        self.hosts: dict[str, Host] = {}
        self.wires: list[Wire] = []
        self.ports: list[Port] = []
        self.gateways: dict[tuple[str, str], str] = {}
        """The address at the other end of the link, by (site, neighbouring site)."""
        self._ends = 0
        self._used: dict[str, int] = {}
        self._short: dict[str, str] = {}
        names = set(network.hosts)
        for number, site in enumerate(network.sites):
            name = _free_name(_ascii_router_name(site.name) or f"r_site{number + 1}", names)
            names.add(name)
            self._short[name] = f"r{number}"
            self.routers[site.name] = Router(name, site.name, str(_site_base(number) + 0xFFFE))
        for number, host in enumerate(network.hosts):
            self._short[host] = f"h{number}"
        for number, site in enumerate(network.sites):
            self._add_hosts(number, site)
        self._add_links(network)

    def _end(self, node: str, address: IPv4Address) -> End:
        port = self._used.get(node, 0)
        self._used[node] = port + 1
        index = FIRST_INDEX + self._ends
        self._ends += 1
        name = f"{node}-eth{port}"
        if len(name) > _INTERFACE_NAME or not re.fullmatch(r"[\w.-]+", name, flags=re.ASCII):
            name = f"{self._short[node]}-eth{port}"
        mac = ":".join(f"{byte:02x}" for byte in b"\x02\x00" + index.to_bytes(4, "big"))
        return End(node, name, index, mac, str(address))

    def _wire(self, a: str, b: str, base: IPv4Address) -> Wire:
        wire = Wire(self._end(a, base + 1), self._end(b, base + 2))
        self.wires.append(wire)
        return wire

    def _port(self, name: str, end: End, wan: bool, channel: Channel) -> None:
        self.ports.append(Port(name, end.node, end.interface, end.index, wan, channel))

    def _add_hosts(self, number: int, site: Site) -> None:
        router, label, lan = self.routers[site.name].name, _router_label(site.name), site.port
        for position, name in enumerate(site.hosts):
            wire = self._wire(router, name, _site_base(number) + 4 * position)
            self.hosts[name] = Host(name, site.name, router, wire.b.address, wire.a.address)
            if lan.rate is not None or lan.delay or lan.loss or lan.jitter:
                self._port(f"{label}>{name}", wire.a, False, lan)
                self._port(f"{name}>{label}", wire.b, False, lan)

    def _add_links(self, network: Network) -> None:
        for number, link in enumerate(network.links):
            a, b = self.routers[link.a].name, self.routers[link.b].name
            wire = self._wire(a, b, _WAN + 4 * number)
            self.gateways[link.a, link.b] = wire.b.address
            self.gateways[link.b, link.a] = wire.a.address
            # A port is added even without a rate or a delay, so that its bytes are counted.
            self._port(f"{link.a}>{link.b}", wire.a, True, link.channel(link.a))
            self._port(f"{link.b}>{link.a}", wire.b, True, link.channel(link.b))


def _check(network: Network) -> None:
    for what, number, most in (
        ("sites", len(network.sites), MOST_SITES),
        ("links", len(network.links), _MOST_LINKS),
        ("hosts at one site", max((len(site.hosts) for site in network.sites), default=0), _MOST_HOSTS),
    ):
        if number > most:
            raise ValueError(f"{network.name}: {number} {what}, but there are addresses for only {most}")
    joined = [frozenset((link.a, link.b)) for link in network.links]
    for pair in joined:
        if joined.count(pair) > 1:
            raise ValueError(f"{network.name}: more than one link joins {' and '.join(sorted(pair))}")
    paths = routes.site_paths(network)
    for source in network.sites:
        for target in network.sites:
            if target.name not in paths[source.name]:
                raise ValueError(f"{network.name}: no path from site {source.name} to site {target.name}")


def _site_base(number: int) -> IPv4Address:
    return _SITES + (number << 16)


def _router_label(site: str) -> str:
    """Return the name of the site's router in records: "r_rack_a", "r_上海"."""
    return "r_" + re.sub(r"\W", "_", site)


def _ascii_router_name(site: str) -> str:
    """Return the router's name at Mininet's prompt, which takes only ASCII; empty if the site has other letters."""
    plain = re.sub(r"[\u0300-\u036f]", "", unicodedata.normalize("NFKD", _router_label(site)))
    return plain if plain.isascii() else ""


def _free_name(name: str, taken: set[str]) -> str:
    while name in taken:
        name += "_"
    return name


def _routes(network: Network, layout: _Layout) -> tuple[Route, ...]:
    paths = routes.site_paths(network)
    return tuple(
        Route(
            layout.routers[origin.name].name,
            str(_site_base(number)),
            16,
            layout.gateways[origin.name, paths[origin.name][destination.name][1]],
        )
        for origin in network.sites
        for number, destination in enumerate(network.sites)
        if destination.name != origin.name
    )


def _expectations(network: Network, layout: _Layout) -> tuple[Expectation, ...]:
    """Return the expectations for every ordered pair of hosts, computed only once per pair of sites."""
    expectations: list[Expectation] = []
    sites = [site for site in network.sites if site.hosts]
    for origin in sites:
        for destination in sites:
            expectations += _between(network, layout, origin, destination)
    return tuple(expectations)


def _between(network: Network, layout: _Layout, origin: Site, destination: Site) -> list[Expectation]:
    a, b = origin.hosts[0], destination.hosts[0]
    forward = routes.channels(network, a, b)
    both = forward + routes.channels(network, b, a)
    jitter = math.hypot(*(channel.jitter for channel in both))
    loss = 1 - math.prod(1 - channel.loss for channel in both)
    round_trip, rate = routes.round_trip(network, a, b), routes.bottleneck(network, a, b)
    slowest = None if rate is None else [channel.rate for channel in forward].index(rate)
    wan = [f"{x}>{y}" for x, y in pairwise(routes.site_paths(network)[origin.name][destination.name])]
    expectations = []
    for source in origin.hosts:
        for target in destination.hosts:
            if source == target:
                continue
            ports = [f"{source}>{_router_label(origin.name)}", *wan, f"{_router_label(destination.name)}>{target}"]
            port = None if slowest is None else ports[slowest]
            expectations.append(Expectation(source, target, round_trip, jitter, loss, rate, port))
    return expectations
