"""The sites, links and TCP settings that explain the measurements.

Every two sites have a direct link. If a site's paths carry less together than they do separately, an access link in
front of them has the shared rate.

Each pair is tested in both directions, and goodputs are the receiver's. The values in the file come from:

    rtt                   the median of the pings
    bandwidth             parallel streams, with headers added
    connection_bandwidth  one stream, if it is steadily slower and the socket buffers do not explain why
    loss                  retransmissions that the test itself did not cause
    queue                 the increase of TCP's RTT under load; at least one RTT if the queue never overflowed
    a link to NAME edge   one host that sends to all others at once, and then receives from them
    a site of many hosts  hosts within 2 ms of each other, which are tested together to find their shared uplink
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import combinations, permutations
from statistics import fmean, median

from testbed.network.model import Channel
from testbed.spec.network.limits import MAX_MTU
from testbed.spec.network.links import MAX_CONNECTION_RATE, MIN_CONNECTION_RATE
from testbed.tools.measure import estimates
from testbed.tools.measure.records import Measurements, Pair, list_incoming, list_outgoing
from testbed.tools.measure.tcp_settings import TcpSettings, choose_tcp_settings

_SAME_RATE = 0.93
"""Ratio from which two measured rates are attributed to the same bottleneck."""
_HEADROOM = 2.0
"""Ratio of the rate of a link that was never the bottleneck to the most that it carried."""


@dataclass(frozen=True)
class Direction:
    """One direction of a link. Rates are goodputs in bit/s."""

    goodput: float
    queue: float
    """Drain time of the queue in seconds."""
    is_bottleneck: bool = True
    has_overflowed: bool = False
    loss: float = 0.0
    connection_limit: float | None = None

    def add_headroom(self) -> Direction:
        """Return a direction that leaves the limit to another link."""
        return replace(self, goodput=_HEADROOM * self.goodput, is_bottleneck=False)


@dataclass
class FittedSite:
    """Hosts that share their links."""

    hosts: list[str]
    lan: Direction | None = None
    lan_delay: float = 0.0
    access: tuple[Direction, Direction] | None = None
    """The uplink and the downlink, if either limits the site's paths."""
    slow_hosts: dict[str, tuple[Direction, Direction]] = field(default_factory=dict)
    """The uplink and the downlink of each host that is slower than the LAN."""


@dataclass(frozen=True)
class FittedLink:
    """The path between two sites, without their access links."""

    a: FittedSite
    b: FittedSite
    rtt: float
    forward: Direction
    backward: Direction


def _is_own_interface(uplink: Direction, downlink: Direction) -> bool:
    """Return whether an access link is symmetric and makes its senders wait, whereas a router would drop packets."""
    if not uplink.is_bottleneck or uplink.has_overflowed:
        return False
    return downlink.is_bottleneck and math.isclose(uplink.goodput, downlink.goodput, rel_tol=1 - _SAME_RATE)


class FittedNetwork:
    """The network of hosts whose pairs have all been tested. Tests of several pairs at once may be missing."""

    def __init__(self, measurements: Measurements, hosts: Sequence[str]) -> None:
        self.measurements = measurements
        self.hosts = hosts
        self.tcp: TcpSettings = choose_tcp_settings([measurements.hosts[host] for host in hosts])
        mtus = [measurements.find_test([pair])[0].mtu for pair in permutations(hosts, 2)]
        self.framing = Channel(mtu=min(MAX_MTU, *mtus))
        self._groups = measurements.group_by_site(hosts)
        self.sites = [self._fit_site(group) for group in self._groups]
        self.links = [self._fit_link(a, b) for a, b in combinations(self.sites, 2)]

    def _fit_bottleneck(self, pairs: Sequence[Pair]) -> Direction:
        """Return the rate and the queue that some pairs share."""
        measurements = self.measurements
        fastest = max((measurements.find_test([pair]) for pair in pairs), key=estimates.estimate_goodput)
        flows = measurements.find_test(pairs) or fastest
        singles = [measurements.find_test([pair], is_parallel=False) for pair in pairs]
        # Other traffic can only lower a test's goodput.
        goodput = max(map(estimates.estimate_goodput, [flows, fastest, *singles]))
        queue = estimates.estimate_queueing_delay(measurements, flows)
        has_random_loss = any(estimates.estimate_loss(measurements, pair) for pair in pairs)
        has_overflowed = estimates.has_retransmissions(flows) and not has_random_loss
        if not has_overflowed:  # the queue is longer than the test could show
            queue = max(queue, *map(measurements.get_rtt, pairs))
        return Direction(goodput, queue, has_overflowed=has_overflowed)

    def _fit_site(self, group: list[str]) -> FittedSite:
        site = FittedSite(group)
        others = [other for other in self._groups if other != group]
        uplink = self._fit_access([list_outgoing(group, other) for other in others])
        downlink = self._fit_access([list_incoming(group, other) for other in others])
        if len(group) == 1 and _is_own_interface(uplink, downlink):
            site.lan = uplink
        elif uplink.is_bottleneck or downlink.is_bottleneck:
            site.access = uplink, downlink
        if len(group) > 1:
            self._fit_lan(site)
        return site

    def _fit_access(self, paths: Sequence[Sequence[Pair]]) -> Direction:
        """Return one direction of an access link, given the pairs on the path to each other site."""
        pairs = [pair for path in paths for pair in path]
        shared = self._fit_bottleneck(pairs)
        separate = sum(self._fit_bottleneck(path).goodput for path in paths)
        if self.measurements.find_test(pairs) and shared.goodput < _SAME_RATE * separate:
            return shared
        return replace(shared, goodput=separate).add_headroom()

    def _fit_lan(self, site: FittedSite) -> None:
        pairs = list(permutations(site.hosts, 2))
        ports = {}
        for host in site.hosts:
            uplink = self._fit_bottleneck(list_outgoing([host], self.hosts))
            downlink = self._fit_bottleneck(list_incoming([host], self.hosts))
            ports[host] = uplink, downlink
        goodputs = {host: min(uplink.goodput, downlink.goodput) for host, (uplink, downlink) in ports.items()}
        fastest = max(goodputs.values())
        site.lan = Direction(fastest, queue=0.0, connection_limit=self._fit_connection_limit(pairs))
        site.lan_delay = median(map(self.measurements.get_rtt, pairs)) / 4
        site.slow_hosts = {host: ports[host] for host in site.hosts if goodputs[host] < _SAME_RATE**2 * fastest}

    def _fit_link(self, a: FittedSite, b: FittedSite) -> FittedLink:
        rtt = median(map(self.measurements.get_rtt, list_outgoing(a.hosts, b.hosts)))
        rtt = max(0.0, rtt - 2 * (a.lan_delay + b.lan_delay))
        return FittedLink(a, b, rtt, self._fit_path(a, b), self._fit_path(b, a))

    def _fit_path(self, source: FittedSite, target: FittedSite) -> Direction:
        pairs = list_outgoing(source.hosts, target.hosts)
        loss = fmean(estimates.estimate_loss(self.measurements, pair) for pair in pairs)
        path = replace(self._fit_bottleneck(pairs), loss=loss, connection_limit=self._fit_connection_limit(pairs))
        access = [site.lan for site in (source, target) if site.lan]
        if source.access:
            access.append(source.access[0])
        if target.access:
            access.append(target.access[1])
        if any(path.goodput >= _SAME_RATE * direction.goodput for direction in access):
            return path.add_headroom()
        return path

    def _fit_connection_limit(self, pairs: Sequence[Pair]) -> float | None:
        """Return the limit of each connection, unless the emulated socket buffers already impose it."""
        limits = []
        for pair in pairs:
            limit = estimates.estimate_connection_limit(self.measurements, pair)
            if limit and not self.tcp.is_window_limited(limit, self.measurements.get_rtt(pair)):
                limits.append(limit)
        if 2 * len(limits) < len(pairs):
            return None
        return min(MAX_CONNECTION_RATE, max(MIN_CONNECTION_RATE, median(limits)))
