"""Ports, delay and packet loss of the paths between simulated hosts."""

import math
from dataclasses import replace
from itertools import pairwise
from random import Random
from typing import NamedTuple

from testbed.network.model import Channel, Link, Network, Site
from testbed.network.routes import find_next_hops, find_site_paths

SMALL_QUEUE_TIME, SMALL_QUEUE_SIZE = 0.002, 30_000
"""Seconds of data, and minimum bytes, that a connection keeps in a queue that applies backpressure."""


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
    has_backpressure: bool = False
    """Whether the bottleneck is in a host, where it stops the sender instead of dropping packets."""


class PathTable:
    """Port table and path cache of a network. Each WAN link has one port per direction.

    A host's own queue, and the queue of data that it has yet to process, are separate ports from the LAN's delay.
    """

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
        self.own_ports: set[int] = set()
        """The ports through which hosts send."""
        self._receive_queues: set[int] = set()
        """The ports that model a host's processing of received data. ACKs bypass them."""
        self._uplinks: dict[str, list[int]] = {}
        self._downlinks: dict[str, list[int]] = {}
        self._indices: dict[tuple[str, str], int] = {}
        self._sites = {host: site.name for site in network.sites for host in site.hosts}
        # Keep a reference to avoid repeated lookups in the route cache, which is keyed by the whole network.
        self._routes = find_site_paths(network)
        self._network = network
        self._port_routes: dict[tuple[str, str], tuple[int, ...]] = {}
        self._paths: dict[tuple[str, str], Path] = {}
        for link in network.links:
            for source, target in ((link.a, link.b), (link.b, link.a)):
                self._indices[source, target] = self._add_port(f"{source}>{target}", link.channel(source), True)
        for site in network.sites:
            self._add_lan(site)

    def _add_lan(self, site: Site) -> None:
        """Add the ports between a site's router and its hosts, except for those that have no effect on packets."""
        # Avoid clashes between WAN and LAN port names when a site is named after a host.
        router = f"r_{site.name}" if site.name in self._sites else site.name
        up, down, delay = site.uplink_port, site.port, Channel(delay=site.lan.delay, loss=site.lan.loss)
        for host in site.hosts:
            uplink, downlink = self._uplinks.setdefault(host, []), self._downlinks.setdefault(host, [])
            if up.rate is not None:
                uplink.append(self._add_port(f"{host}>{router}", replace(up, delay=0.0, loss=0.0), True))
                self.own_ports.add(uplink[-1])
            if delay != Channel():
                uplink.append(self._add_port(f"{host}>{router}", delay, False))
                if down.rate is None or site.is_receive_limited:
                    downlink.append(self._add_port(f"{router}>{host}", delay, False))
            if site.is_receive_limited:
                downlink.append(self._add_port(f"{router}>{host}", replace(down, delay=0.0, loss=0.0), True))
                self._receive_queues.add(downlink[-1])
            elif down.rate is not None:
                downlink.append(self._add_port(f"{router}>{host}", down, True))

    def _add_port(self, name: str, channel: Channel, monitored: bool) -> int:
        if monitored:
            self.monitored_ports[len(self.names)] = None
        self.names.append(name)
        self.capacities.append(math.inf if channel.rate is None else channel.rate / 8)
        self.queue_sizes.append(math.inf if channel.queue is None else channel.queue)
        self.channels.append(channel)
        return len(self.names) - 1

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
        """Return the ports that data passes between two hosts."""
        route = self._port_routes.get((source, target))
        if route is None:
            route = ()
            if source != target:
                sites = self._routes.find(self._sites[source], self._sites[target])
                if not sites:
                    raise KeyError(target)
                route = self._list_ports(source, sites, target)
            self._port_routes[source, target] = route
        return route

    def get_ack_route(self, source: str, target: str) -> tuple[int, ...]:
        """Return the ports that the ACKs of data from `source` to `target` pass."""
        return self._skip_receive_queue(self.get_route(target, source))

    def draw_routes(self, source: str, target: str, rng: Random) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Return the ports of a new connection's data and ACKs under ECMP. `rng` stands in for the routers' hash."""
        forward = self._draw_route(source, target, rng)
        reverse = self._draw_route(target, source, rng)
        return forward, self._skip_receive_queue(reverse)

    def _draw_route(self, source: str, target: str, rng: Random) -> tuple[int, ...]:
        sites = [self._sites[source]]
        while next_hops := find_next_hops(self._network, sites[-1], self._sites[target]):
            sites.append(rng.choice(next_hops))
        return self._list_ports(source, sites, target)

    def _list_ports(self, source: str, sites: list[str], target: str) -> tuple[int, ...]:
        wan = map(self._indices.__getitem__, pairwise(sites))
        return (*self._uplinks[source], *wan, *self._downlinks[target])

    def _skip_receive_queue(self, route: tuple[int, ...]) -> tuple[int, ...]:
        return route[:-1] if route and route[-1] in self._receive_queues else route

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
        capacity, queue = self.capacities[bottleneck], self.queue_sizes[bottleneck]
        if has_backpressure := bottleneck in self.own_ports or bottleneck in self._receive_queues:
            queue = min(queue, max(SMALL_QUEUE_SIZE, SMALL_QUEUE_TIME * capacity))
        return Path(monitored, delay, bottleneck, capacity, queue, loss, has_backpressure)
