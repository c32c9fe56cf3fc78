"""Closed-form limits on the time of NCCL's transfers around a ring of hosts; see `testbed.network.nccl`."""

import math
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from statistics import fmean
from typing import Literal, NamedTuple

from testbed.network.model import Channel, Network, Tcp
from testbed.network.nccl import CHANNELS, Transfer
from testbed.network.routes import find_site_paths, get_channels
from testbed.network.sysctl import compute_max_window

Limit = Literal["bandwidth", "in_flight", "sockets"]
INITIAL_WINDOW = 10
"""TCP's initial window in segments (RFC 6928)."""
MIN_RTO = 0.2
"""Seconds that Linux adds to the RTT for its retransmission timeout."""


class _Hop(NamedTuple):
    """The path from a host to its successor. Sizes and rates are those of the payload, in bytes and bytes/s."""

    delay: float
    rtt: float
    rate: float
    socket_rate: float
    """The rate that socket buffers, random loss and `connection_bandwidth` allow all connections together."""
    queue: float
    """The queue that a burst fills; infinite if it waits in the sending host."""


class RingLimits:
    """The paths between consecutive `hosts`, of which there are at least two, in the network's initial state."""

    def __init__(self, network: Network, tcp: Tcp, hosts: Sequence[str]) -> None:
        self._network = network
        self._tcp = tcp
        self._connections = CHANNELS * tcp.streams
        pairs = list(pairwise([*hosts, hosts[0]]))
        self._users = Counter(port for pair in pairs for port in self._list_ports(*pair))
        self._hops = [self._build_hop(*pair) for pair in pairs]
        self._mean_delay = fmean(hop.delay for hop in self._hops)
        self._mean_byte_time = fmean(1 / hop.rate for hop in self._hops)
        self._min_rate = min(hop.rate for hop in self._hops)
        self._min_socket_rate = min(hop.socket_rate for hop in self._hops)

    def _list_ports(self, source: str, target: str) -> dict[tuple[str, str], Channel]:
        first = self._network.get_site(source)
        last = self._network.get_site(target)
        sites = find_site_paths(self._network)[first.name][last.name]
        channels = first.uplink_port, *get_channels(self._network, source, target)[1:-1], last.port
        return dict(zip([(source, ""), *pairwise(sites), ("", target)], channels, strict=True))

    def _build_hop(self, source: str, target: str) -> _Hop:
        ports = self._list_ports(source, target)
        delay = sum(channel.delay for channel in ports.values())
        rtt = delay + sum(channel.delay for channel in self._list_ports(target, source).values())
        rate = math.inf
        queue = math.inf
        for port, channel in ports.items():
            fraction = 1 / channel.overhead / self._users[port]
            if channel.rate and fraction * channel.rate / 8 < rate:
                rate = fraction * channel.rate / 8
                queue = fraction * (channel.queue or math.inf)

        window = compute_max_window(self._tcp)
        loss = sum(channel.loss for channel in ports.values())
        if loss and self._tcp.congestion != "bbr":  # Mathis et al., 1997
            window = min(window, self._network.framing.mss * math.sqrt(1.5 / loss))
        limits = [channel.connection_bandwidth / 8 for channel in ports.values() if channel.connection_bandwidth]
        if rtt:
            limits.append(window / rtt)
        return _Hop(delay, rtt, rate, self._connections * min(limits, default=math.inf), queue)

    def time_transfer(self, transfer: Transfer) -> dict[Limit, float]:
        """Return the seconds that each limit imposes on one of many consecutive transfers. The largest applies."""
        # Each hop forwards the initial bytes once per round. The last round may be partial.
        rounds = math.ceil(transfer.size / transfer.initial)
        round_time = self._mean_delay + transfer.slice * self._mean_byte_time
        trailing = max(0, transfer.size - (rounds - 1) * transfer.initial - transfer.slice)
        # A host starts the next transfer only once it has received all of this one.
        drained = self._mean_delay + transfer.size * self._mean_byte_time
        return {
            "bandwidth": transfer.size / self._min_rate,
            "in_flight": max(drained, rounds * round_time + trailing / self._min_rate),
            "sockets": transfer.size / self._min_socket_rate,
        }

    def time_restart(self, idle: float, rate: float) -> float:
        """Return the seconds that slow start loses until it regains `rate` bytes/s after `idle` seconds (RFC 2861)."""
        if not self._tcp.slow_start_after_idle or self._tcp.congestion == "bbr":
            return 0.0
        rtt = max(hop.rtt for hop in self._hops)
        initial = self._connections * INITIAL_WINDOW * self._network.framing.mss
        halvings = min(idle // (rtt + MIN_RTO), math.log2(max(1.0, rate * rtt / initial)))
        return rtt * (halvings - 1 + math.pow(2, -halvings))

    def may_overflow(self, transfer: Transfer) -> bool:
        """Return whether the first bytes of a transfer exceed a queue. `time_transfer` omits the resulting losses."""
        burst = min(transfer.size, transfer.initial, self._connections * compute_max_window(self._tcp))
        return any(burst > hop.queue for hop in self._hops)
