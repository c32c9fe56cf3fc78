"""Kernel settings (sysctls) for the hosts and routers of a network, including the size of socket buffers."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import permutations

from testbed.network import routes
from testbed.network.link_state import with_peak_links
from testbed.network.model import Change, Network, Tcp
from testbed.network.plan import Sysctl

STOCK_RECEIVE_BUFFER, STOCK_SEND_BUFFER = 6 * 2**20, 4 * 2**20
"""Default maxima of `tcp_rmem` and `tcp_wmem` in Linux 6.1, in bytes."""
TCP_MEMORY_FRACTION = 3 / 4
"""Fraction of a guest's memory that all TCP sockets together may use without memory pressure."""
_LARGEST_BUFFER = 2**31 - 1
"""bytes; the setting is an int. A window is half of it, and TCP allows none above 1 GiB (RFC 7323)."""


def largest_bdp(network: Network, changes: Sequence[Change]) -> float:
    """Return the largest bandwidth-delay product between hosts of different sites, in bytes, at any time of the run.

    With switches, this includes the detours around a link that is down.
    """
    return _largest_bdp(network, tuple(changes))


@lru_cache(maxsize=16)
def _largest_bdp(network: Network, changes: tuple[Change, ...]) -> float:
    peak, topologies = with_peak_links(network, changes), [network]
    if network.forwarding == "sdn":
        down = {(change.link.a, change.link.b) for change in changes if change.link.forward.loss == 1}
        remaining = [tuple(link for link in network.links if (link.a, link.b) != ends) for ends in sorted(down)]
        topologies += [replace(network, links=links) for links in remaining]
    hosts = [site.hosts[0] for site in network.sites if site.hosts]
    products = [0.0]
    for topology in topologies:
        for a, b in permutations(hosts, 2):
            if network.site_of(b).name in routes.site_paths(topology)[network.site_of(a).name]:
                forward, backward = routes.channels(topology, a, b, peak), routes.channels(topology, b, a, peak)
                rates = [channel.rate for channel in forward if channel.rate is not None]
                products.append(min(rates, default=0.0) * sum(channel.delay for channel in forward + backward) / 8)
    return max(products)


def socket_buffer(tcp: Tcp, bdp: float) -> int:
    """Return the maximum size of a socket buffer, given the largest bandwidth-delay product; both in bytes."""
    # A window is half of the buffer, and a full queue holds as much again as the path.
    return min(_LARGEST_BUFFER, tcp.buffer or max(STOCK_RECEIVE_BUFFER, math.ceil(4 * bdp)))


def sysctls(tcp: Tcp, bdp: float) -> tuple[Sysctl, ...]:
    """Return all sysctls. `bdp` is the largest bandwidth-delay product between two hosts, in bytes."""
    buffer = socket_buffer(tcp, bdp)
    # Unless the kernel autotunes it, a whole message fits from the start, so sending is a single non-blocking call.
    initial, maximum = (min(16_384, tcp.send_buffer), tcp.send_buffer) if tcp.send_buffer else (buffer, buffer)
    return (
        # Delays may differ by direction, so replies may take another path than requests.
        Sysctl("net/ipv4/conf/all/rp_filter", "0", hosts=False, routers=True),
        Sysctl("net/ipv4/conf/default/rp_filter", "0", hosts=False, routers=True),
        Sysctl("net/ipv4/ip_forward", "1", hosts=False, routers=True),
        Sysctl("net/ipv4/tcp_rmem", f"4096 {min(131_072, buffer)} {buffer}", hosts=True, routers=False),
        Sysctl("net/ipv4/tcp_wmem", f"4096 {initial} {maximum}", hosts=True, routers=False),
        # Outside a guest, a kernel may allow some congestion controls only to privileged processes.
        Sysctl("net/ipv4/tcp_congestion_control", tcp.congestion, hosts=True, routers=False, convenient=True),
        Sysctl(
            "net/ipv4/tcp_slow_start_after_idle",
            str(int(tcp.slow_start_after_idle)),
            hosts=True,
            routers=False,
        ),
        # Otherwise a connection would start with metrics cached from an earlier one to the same host.
        Sysctl("net/ipv4/tcp_no_metrics_save", "1", hosts=True, routers=False),
    )
