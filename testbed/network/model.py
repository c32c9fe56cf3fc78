"""Data model of a network: sites, hosts, links and channels.

Rates are in bit/s, times in seconds, sizes in bytes and probabilities in [0, 1]. Delays are one-way. This module has no
side effects and does not depend on Mininet.
"""

from __future__ import annotations

from dataclasses import dataclass, fields, replace
from functools import cached_property

MSS, FRAME_SIZE = 1448, 1514
"""Payload of a full TCP segment with timestamps, and the size of its Ethernet frame, in bytes."""
MIN_QUEUE_SIZE = 30_000
"""Minimum default queue size in bytes (20 frames). A smaller queue cannot keep its link saturated."""
TX_QUEUE_SIZE = 1000 * FRAME_SIZE
"""Size in bytes of the default Linux transmit queue (txqueuelen 1000)."""


@dataclass(frozen=True)
class Channel:
    """One direction of a link."""

    rate: float | None = None
    """Bandwidth in bit/s, including Ethernet headers; None if unshaped."""
    delay: float = 0.0
    """One-way delay in seconds."""
    queue: int | None = None
    """Queue size in bytes. Defaults to the bandwidth-delay product, but at least `TX_QUEUE_SIZE` on a LAN."""
    loss: float = 0.0
    """Packet loss probability."""
    jitter: float = 0.0
    """Standard deviation of the normally distributed delay, in seconds."""
    discipline: str = "fifo"
    """Queueing discipline. The field name is serialised; prefer `qdisc`."""

    @property
    def qdisc(self) -> str:
        """Queueing discipline: `fifo` (tail drop), `red` or `fq_codel`."""
        return self.discipline


@dataclass(frozen=True)
class Link:
    """A WAN link between the routers of two sites."""

    a: str
    b: str
    forward: Channel
    """Channel from `a` to `b`."""
    backward: Channel
    """Channel from `b` to `a`."""

    @property
    def rtt(self) -> float:
        """Round-trip propagation delay in seconds."""
        return self.forward.delay + self.backward.delay

    @property
    def is_unshaped(self) -> bool:
        """Whether either direction is unshaped."""
        return None in (self.forward.rate, self.backward.rate)

    def channel(self, source: str) -> Channel:
        """Return the outgoing channel of site `source`, with its queue size resolved."""
        channel = self.forward if source == self.a else self.backward
        if channel.rate is None or channel.queue is not None:
            return channel
        bdp = channel.rate * self.rtt / 8
        return replace(channel, queue=max(MIN_QUEUE_SIZE, round(bdp)))

    @property
    def ports(self) -> dict[str, Channel]:
        """Both channels by port name, such as "site1>hub", with the forward channel first."""
        return {f"{self.a}>{self.b}": self.channel(self.a), f"{self.b}>{self.a}": self.channel(self.b)}


@dataclass(frozen=True)
class Change:
    """A scheduled change of a link's state."""

    time: float
    """Time in seconds since the start of training."""
    link: Link
    """New state of the link. Default queue sizes track the new rate and delay."""


@dataclass(frozen=True)
class Site:
    """A router and the hosts on its LAN."""

    name: str
    hosts: tuple[str, ...]
    lan: Channel = Channel()
    """Channel between each host and the router, in both directions."""
    up_rate: float | None = None
    """Bandwidth in bit/s from each host to the router, if it differs from that of `lan`."""
    nat_timeout: float | None = None
    """Idle timeout in seconds of the NAT on the router, which applies only to programs; None if there is no NAT."""

    @property
    def uplink(self) -> Channel:
        """The channel from each host to the router."""
        return self.lan if self.up_rate is None else replace(self.lan, rate=self.up_rate)

    @property
    def port(self) -> Channel:
        """The channel from the router to each host, with its queue size resolved."""
        return _resolve_lan_queue(self.lan)

    @property
    def uplink_port(self) -> Channel:
        """The channel from each host to the router, with its queue size resolved."""
        return _resolve_lan_queue(self.uplink)


def _resolve_lan_queue(lan: Channel) -> Channel:
    """Set the default queue size of a LAN channel.

    The bandwidth-delay product alone is too small on a LAN: at an RTT of 0.1 ms, it is less than one TCP burst.
    """
    if lan.rate is None or lan.queue is not None:
        return lan
    bdp = lan.rate * 2 * lan.delay / 8
    return replace(lan, queue=max(TX_QUEUE_SIZE, round(bdp)))


@dataclass(frozen=True)
class Placement:
    """Placement of a non-worker role."""

    role: str
    hosts: tuple[str, ...]
    """Host of each node of the role, in rank order. Roles may share a host."""


@dataclass(frozen=True)
class Network:
    """Sites, the links between them, and the hosts that take part in training."""

    name: str
    sites: tuple[Site, ...]
    links: tuple[Link, ...]
    workers: tuple[str, ...]
    """Worker hosts in rank order."""
    server: str | None = None
    """Host of the parameter server, if any."""
    roles: tuple[Placement, ...] = ()
    """Explicit placements of non-worker roles."""
    routes: str = "least-delay"
    """Routing policy: `least-delay`, or `fewest-links` with ties broken by delay."""
    forwarding: str = "routed"
    """Data plane: `routed` (Linux routers with static routes) or `sdn` (Open vSwitch with a controller)."""

    def __hash__(self) -> int:
        """Return the cached hash. Networks are keys of the route cache, and a mesh has thousands of links."""
        return self._hash

    @cached_property
    def _hash(self) -> int:
        return hash(tuple(getattr(self, field.name) for field in fields(self)))

    @property
    def hosts(self) -> tuple[str, ...]:
        """All hosts in definition order."""
        return tuple(host for site in self.sites for host in site.hosts)

    def get_hosts(self, role: str) -> tuple[str, ...]:
        """Return the hosts of a non-worker role.

        Without an explicit placement, this is the server host or, if there is none, the first worker. The `server` role
        never falls back to a worker, so its result may be empty.
        """
        for placement in self.roles:
            if placement.role == role:
                return placement.hosts
        if self.server is not None:
            return (self.server,)
        return () if role == "server" else self.workers[:1]

    def get_hosts_per_site(self, role: str) -> tuple[str, ...]:
        """Return the hosts of a role that has one node in every site with workers.

        Without an explicit placement, the server's site uses the server host, and other sites use their first worker.
        """
        if any(placement.role == role for placement in self.roles):
            return self.get_hosts(role)
        host_by_site = {self.get_site(worker).name: worker for worker in reversed(self.workers)}
        if self.server is not None and (site := self.get_site(self.server).name) in host_by_site:
            host_by_site[site] = self.server
        return tuple(host_by_site[site.name] for site in self.sites if site.name in host_by_site)

    def get_site(self, host: str) -> Site:
        """Return the site of `host`.

        Raises:
            KeyError: If the host is unknown.
        """
        return self._site_by_host[host]

    hosts_of, site_of = get_hosts, get_site  # backward-compatible aliases

    @cached_property
    def _site_by_host(self) -> dict[str, Site]:
        return {host: site for site in reversed(self.sites) for host in site.hosts}


@dataclass(frozen=True)
class Tcp:
    """TCP settings of every connection."""

    congestion: str = "cubic"
    slow_start_after_idle: bool = True
    """Whether an idle connection returns to its initial congestion window (RFC 2861)."""
    buffer: int | None = None
    """Maximum socket buffer size in bytes. Defaults to four times the largest bandwidth-delay product."""
    streams: int = 1
    """Number of parallel connections per peer across which each vector is striped."""
    send_buffer: int | None = None
    """Autotuning limit of the send buffer in bytes, for `buffer: default`. If None, the size is fixed at `buffer`."""
