"""Ports, delay and packet loss of the paths between simulated hosts."""

from __future__ import annotations

import math
from itertools import pairwise
from typing import NamedTuple

from testbed.network.model import Channel, Link, Network
from testbed.network.routes import find_site_paths


class Path(NamedTuple):
    """A directed path between two hosts. A loopback path has no ports and no delay."""

    ports: tuple[int, ...]
    """Indices of the monitored ports on the path, which include all shaped ports."""
    delay: float
    """One-way delay in seconds."""
    bottleneck: int | None
    """Index of the bottleneck port; None if the path is unshaped."""
    capacity: float
    """Bottleneck capacity in bytes/s."""
    queue: float
    """Bottleneck queue size in bytes."""
    loss: float
    """Random packet loss probability, excluding links that are down."""


class PathTable:
    """Port table and path cache of a network. Each WAN and LAN link has one port per direction."""

    def __init__(self, network: Network) -> None:
        self.names: list[str] = []
        """Port names of the form `source>target`, as in the virtual engine."""
        self.capacities: list[float] = []
        """Port capacities in wire bytes/s; infinite if unshaped."""
        self.queue_sizes: list[float] = []
        """Queue sizes in wire bytes."""
        self.monitored_ports: dict[int, None] = {}
        """Ordered set of ports whose traffic is recorded: WAN ports and shaped LAN ports."""
        self.channels: list[Channel] = []
        self._indices: dict[tuple[str, str], int] = {}
        self._sites = {host: site.name for site in network.sites for host in site.hosts}
        # Keep a reference to avoid repeated lookups in the route cache, which is keyed by the whole network.
        self._routes = find_site_paths(network)
        self._effective_ports: set[int] = set()
        self._port_routes: dict[tuple[str, str], tuple[int, ...]] = {}
        self._paths: dict[tuple[str, str], Path] = {}
        for link in network.links:
            self._add_port(link.a, link.b, f"{link.a}>{link.b}", link.channel(link.a), True)
            self._add_port(link.b, link.a, f"{link.b}>{link.a}", link.channel(link.b), True)
        for site in network.sites:
            # Avoid clashes between WAN and LAN port names when a site is named after a host.
            router = f"r_{site.name}" if site.name in self._sites else site.name
            for host in site.hosts:
                self._add_port(host, "", f"{host}>{router}", site.uplink_port, site.uplink.rate is not None)
                self._add_port("", host, f"{router}>{host}", site.port, site.lan.rate is not None)

    def _add_port(self, source: str, target: str, name: str, channel: Channel, monitored: bool) -> None:
        self._indices[source, target] = len(self.names)
        if monitored:
            self.monitored_ports[len(self.names)] = None
        if monitored or channel.delay or channel.loss:
            self._effective_ports.add(len(self.names))
        self.names.append(name)
        self.capacities.append(math.inf if channel.rate is None else channel.rate / 8)
        self.queue_sizes.append(math.inf if channel.queue is None else channel.queue)
        self.channels.append(channel)

    def update_link(self, link: Link) -> list[tuple[int, Channel]]:
        """Reconfigure a link, invalidate all cached paths, and return the link's ports and channels."""
        ports = []
        for source, target in ((link.a, link.b), (link.b, link.a)):
            port, channel = self._indices[source, target], link.channel(source)
            assert channel.rate is not None and channel.queue is not None
            self.capacities[port], self.queue_sizes[port] = channel.rate / 8, channel.queue
            self.channels[port] = channel
            ports.append((port, channel))
        self._paths.clear()
        return ports

    def get_path(self, source: str, target: str) -> Path:
        """Return the path between two hosts."""
        path = self._paths.get((source, target))
        if path is None:
            path = self._paths[source, target] = self._build_path(self.get_route(source, target))
        return path

    def get_route(self, source: str, target: str) -> tuple[int, ...]:
        """Return the ports between two hosts, except for LAN ports that have no effect on packets."""
        route = self._port_routes.get((source, target))
        if route is None:
            hops: list[tuple[str, str]] = []
            if source != target:
                sites = self._routes.find(self._sites[source], self._sites[target])
                if not sites:
                    raise KeyError(target)
                hops = [(source, ""), *pairwise(sites), ("", target)]
            ports = map(self._indices.__getitem__, hops)
            route = self._port_routes[source, target] = tuple(filter(self._effective_ports.__contains__, ports))
        return route

    def compute_bdp(self, forward: tuple[int, ...], reverse: tuple[int, ...]) -> float:
        """Return the bandwidth-delay product of a pair of routes in bytes, or 0 if `forward` is unshaped."""
        capacity = min(map(self.capacities.__getitem__, forward), default=math.inf)
        return capacity * sum([self.channels[port].delay for port in forward + reverse]) if capacity < math.inf else 0.0

    def _build_path(self, ports: tuple[int, ...]) -> Path:
        delay = math.fsum(self.channels[port].delay for port in ports)
        loss = 1 - math.prod(1 - self.channels[port].loss for port in ports if self.channels[port].loss < 1)
        monitored = tuple(port for port in ports if port in self.monitored_ports)
        bottleneck = min(monitored, key=self.capacities.__getitem__, default=None)
        if bottleneck is None or self.capacities[bottleneck] == math.inf:
            return Path(monitored, delay, None, math.inf, math.inf, loss)
        return Path(monitored, delay, bottleneck, self.capacities[bottleneck], self.queue_sizes[bottleneck], loss)
