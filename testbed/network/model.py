"""The network as data: sites, hosts, links and the properties of each direction of a link.

Nothing here touches the system or depends on Mininet. Rates are in bit/s, times in seconds, sizes in bytes,
probabilities from 0 to 1. Every delay is one-way.
"""

from __future__ import annotations

from dataclasses import dataclass, fields, replace
from functools import cached_property

SMALLEST_QUEUE = 30_000
"""bytes; twenty full frames. A smaller queue could not keep its link busy."""
INTERFACE_QUEUE = 1000 * 1514
"""bytes; the thousand frames that an interface of Linux queues (txqueuelen)."""


@dataclass(frozen=True)
class Channel:
    """One direction of a link."""

    rate: float | None = None
    """bit/s on the wire (Ethernet frames); None leaves the direction unshaped."""
    delay: float = 0.0
    """seconds, one way."""
    queue: int | None = None
    """size in bytes; None means the bandwidth-delay product, or `INTERFACE_QUEUE` on a local network."""
    loss: float = 0.0
    """probability that a packet is lost."""
    jitter: float = 0.0
    """seconds; the standard deviation of a normal jitter around `delay`."""
    discipline: str = "fifo"
    """what a queue drops: `fifo` arrivals when it is full, `red` some before that, `fq_codel` what has waited long."""


@dataclass(frozen=True)
class Link:
    """A WAN link between the routers of two sites."""

    a: str
    b: str
    forward: Channel
    """from `a` to `b`."""
    backward: Channel
    """from `b` to `a`."""

    @property
    def round_trip(self) -> float:
        """Round-trip propagation delay in seconds."""
        return self.forward.delay + self.backward.delay

    @property
    def lacks_rate(self) -> bool:
        """Whether one direction or both have no rate."""
        return None in (self.forward.rate, self.backward.rate)

    def channel(self, source: str) -> Channel:
        """Return the direction that starts at site `source`, with its queue size filled in."""
        channel = self.forward if source == self.a else self.backward
        if channel.rate is None or channel.queue is not None:
            return channel
        product = channel.rate * self.round_trip / 8
        return replace(channel, queue=max(SMALLEST_QUEUE, round(product)))

    @property
    def ports(self) -> dict[str, Channel]:
        """Both directions by their names in records, such as "site1>hub"; the one from `a` to `b` comes first."""
        return {f"{self.a}>{self.b}": self.channel(self.a), f"{self.b}>{self.a}": self.channel(self.b)}


@dataclass(frozen=True)
class Change:
    """A link's new state from some moment on."""

    time: float
    """seconds since training began."""
    link: Link
    """Joins the same sites. A queue size that the file does not set follows the new rate and delay."""


@dataclass(frozen=True)
class Site:
    """A place with a router and hosts on its local network."""

    name: str
    hosts: tuple[str, ...]
    lan: Channel = Channel()
    """Each direction between a host and the site's router."""

    @property
    def port(self) -> Channel:
        """The local channel, with its queue size filled in.

        The bandwidth-delay product alone is too small on a local network: with a round trip of 0.1 ms it is less than
        one connection sends in a burst.
        """
        if self.lan.rate is None or self.lan.queue is not None:
            return self.lan
        product = self.lan.rate * 2 * self.lan.delay / 8
        return replace(self.lan, queue=max(INTERFACE_QUEUE, round(product)))


@dataclass(frozen=True)
class Placement:
    """Where a role other than `worker` runs."""

    role: str
    hosts: tuple[str, ...]
    """One node of the role on each, in rank order. A host may carry several roles."""


@dataclass(frozen=True)
class Network:
    """Sites, the links between them, and the hosts that take part in training."""

    name: str
    sites: tuple[Site, ...]
    links: tuple[Link, ...]
    workers: tuple[str, ...]
    """Hosts that train, in rank order."""
    server: str | None = None
    """The host of the server role; None if the network has no such host."""
    roles: tuple[Placement, ...] = ()
    """Where other roles run, if the file says so."""
    routes: str = "least-delay"
    """How paths are chosen: `least-delay`, or `fewest-links`, which prefers the least delay among equals."""
    forwarding: str = "routed"
    """Who forwards packets: `routed`, Linux routers with static routes, or `sdn`, Open vSwitch with a controller."""

    def __hash__(self) -> int:
        """Return a hash computed only once: routes are cached by network, and a mesh has thousands of links."""
        return self._hash

    @cached_property
    def _hash(self) -> int:
        return hash(tuple(getattr(self, field.name) for field in fields(self)))

    @property
    def hosts(self) -> tuple[str, ...]:
        """Every host, in file order."""
        return tuple(host for site in self.sites for host in site.hosts)

    def hosts_of(self, role: str) -> tuple[str, ...]:
        """Return the hosts of a role other than `worker`: as placed, else the server's host, else the first worker's.

        A server shares a worker's host only if the file says so; if it has no host, the tuple is empty.
        """
        for placement in self.roles:
            if placement.role == role:
                return placement.hosts
        if self.server is not None:
            return (self.server,)
        return () if role == "server" else self.workers[:1]

    def hosts_in_sites(self, role: str) -> tuple[str, ...]:
        """Return the hosts of a role of which every site with workers has one.

        As placed, else the server's host in its own site, and the first worker's in others.
        """
        if any(placement.role == role for placement in self.roles):
            return self.hosts_of(role)
        chosen = {self.site_of(worker).name: worker for worker in reversed(self.workers)}
        if self.server is not None and (site := self.site_of(self.server).name) in chosen:
            chosen[site] = self.server
        return tuple(chosen[site.name] for site in self.sites if site.name in chosen)

    def site_of(self, host: str) -> Site:
        """Return the site of `host`. Raises KeyError if there is none."""
        return self._site_of[host]

    @cached_property
    def _site_of(self) -> dict[str, Site]:
        return {host: site for site in reversed(self.sites) for host in site.hosts}


@dataclass(frozen=True)
class Tcp:
    """TCP settings of every connection."""

    congestion: str = "cubic"
    slow_start_after_idle: bool = True
    """Whether an idle connection returns to its initial congestion window (RFC 2861)."""
    buffer: int | None = None
    """largest socket buffer in bytes; None means four times the largest bandwidth-delay product."""
    streams: int = 1
    """connections from one node to another that share each vector."""
    send_buffer: int | None = None
    """With `buffer: default`, the bytes up to which Linux autotunes a send buffer; None fixes it at `buffer`."""
