"""Sysctls and socket buffer sizes for hosts and routers."""

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import permutations

from testbed.network import routes
from testbed.network.gso import LINUX_SEGMENTS
from testbed.network.link_state import with_peak_links
from testbed.network.model import MSS, Change, Network, Tcp
from testbed.network.plan import Sysctl

DEFAULT_RMEM_MAX, DEFAULT_WMEM_MAX = 6 * 2**20, 4 * 2**20
"""Default maxima of `tcp_rmem` and `tcp_wmem` in Linux 6.1, in bytes."""
SEND_BUFFER_IN_FLIGHT = 2 / 3
"""Fraction of a send buffer that is always in use, as a writer resumes when a third is free."""
TCP_MEMORY_FRACTION = 3 / 4
"""Fraction of a guest's memory that all TCP sockets together may use without memory pressure."""
_MAX_BUFFER = 2**31 - 1
"""Maximum buffer size in bytes (INT_MAX). The window is half the buffer, and TCP limits it to 1 GiB (RFC 7323)."""
_PACKET_METADATA = 768
"""Bytes that the guest charges to a send buffer per packet in addition to its payload, measured with SO_MEMINFO."""
_LINUX_GSO_SIZE = LINUX_SEGMENTS * MSS
ECMP_FIELDS_KEY = "net/ipv4/fib_multipath_hash_fields"
_FIVE_TUPLE = 0x37
"""The fields that ECMP hashes: both addresses, the protocol and both ports."""


def compute_max_bdp(network: Network, changes: Sequence[Change]) -> float:
    """Return the peak bandwidth-delay product between hosts at different sites, in bytes.

    With SDN forwarding, this includes the alternative paths around failed links, or around any link if a user's
    controller chooses the paths.
    """
    return _compute_max_bdp(network, tuple(changes))


@lru_cache(maxsize=16)
def _compute_max_bdp(network: Network, changes: tuple[Change, ...]) -> float:
    peak = with_peak_links(network, changes)
    topologies = [network]
    if network.forwarding == "sdn":
        down = {(change.link.a, change.link.b) for change in changes if change.link.forward.loss == 1}
        if network.has_unknown_routes:
            down = {(link.a, link.b) for link in network.links}
        remaining = [tuple(link for link in network.links if (link.a, link.b) != pair) for pair in sorted(down)]
        topologies += [replace(network, links=links) for links in remaining]
    hosts = [site.hosts[0] for site in network.sites if site.hosts]
    bdps = [0.0]
    for topology in topologies:
        for a, b in permutations(hosts, 2):
            if network.get_site(b).name in routes.find_site_paths(topology)[network.get_site(a).name]:
                bdps.append(_compute_bdp(topology, a, b, peak))
    return max(bdps)


def _compute_bdp(network: Network, source: str, target: str, state: Network) -> float:
    """Return the bandwidth-delay product between two hosts in bytes, or with ECMP an upper bound for all paths."""
    forward = routes.get_channels(network, source, target, state)
    backward = routes.get_channels(network, target, source, state)
    rtt = sum(channel.delay for channel in forward + backward)
    rates = [channel.connection_rate for channel in forward]
    if network.ecmp:
        uplink, *wan, downlink = routes.list_possible_channels(network, source, target, state)
        fastest = max((channel.connection_rate or 0.0 for channel in wan), default=None)
        rates = [uplink.connection_rate, fastest, downlink.connection_rate]
    return min(filter(None, rates), default=0.0) * rtt / 8


def compute_buffer_size(tcp: Tcp, bdp: float) -> int:
    """Return the maximum size of a socket buffer, given the largest bandwidth-delay product; both in bytes."""
    # The window is half the buffer and must cover one BDP in flight plus one in the queue.
    return min(_MAX_BUFFER, tcp.buffer or max(DEFAULT_RMEM_MAX, math.ceil(4 * bdp)))


def compute_max_window(tcp: Tcp) -> float:
    """Return the bytes per round trip that `tcp.buffer` allows a connection; infinite if the buffers are tuned."""
    if tcp.buffer is None:
        return math.inf
    window = tcp.buffer / 2
    if tcp.send_buffer:
        window = min(window, SEND_BUFFER_IN_FLIGHT * tcp.send_buffer)
    return max(MSS, window)


def compute_send_limit(tcp: Tcp, gso_size: int) -> int | None:
    """Return the autotuning limit of the send buffer in bytes, or None if its size is fixed.

    The buffer also pays for each packet's metadata. With GSO packets of only `gso_size` bytes, it is enlarged so that
    it holds as much data as on a real host.
    """
    ratio = (1 + _PACKET_METADATA / gso_size) / (1 + _PACKET_METADATA / _LINUX_GSO_SIZE)
    return tcp.send_buffer and round(tcp.send_buffer * ratio)


def build_sysctls(tcp: Tcp, bdp: float, gso_size: int = _LINUX_GSO_SIZE) -> tuple[Sysctl, ...]:
    """Return the common sysctls, given the largest bandwidth-delay product and a GSO packet's payload, in bytes."""
    buffer = compute_buffer_size(tcp, bdp)
    send_limit = compute_send_limit(tcp, gso_size)
    if send_limit:
        initial = min(16_384, send_limit)
        maximum = send_limit
    else:  # without autotuning, start at the maximum so that a message can be sent in one non-blocking call
        initial = maximum = buffer
    return (
        # Asymmetric delays can produce asymmetric routes, so disable reverse path filtering.
        Sysctl("net/ipv4/conf/all/rp_filter", "0", hosts=False, routers=True),
        Sysctl("net/ipv4/conf/default/rp_filter", "0", hosts=False, routers=True),
        Sysctl("net/ipv4/ip_forward", "1", hosts=False, routers=True),
        Sysctl("net/ipv4/tcp_rmem", f"4096 {min(131_072, buffer)} {buffer}", hosts=True, routers=False),
        Sysctl("net/ipv4/tcp_wmem", f"4096 {initial} {maximum}", hosts=True, routers=False),
        # A host kernel may restrict some congestion control algorithms to privileged processes.
        Sysctl("net/ipv4/tcp_congestion_control", tcp.congestion, hosts=True, routers=False, optional=True),
        Sysctl("net/ipv4/tcp_slow_start_after_idle", str(int(tcp.slow_start_after_idle)), hosts=True, routers=False),
        # Prevent new connections from inheriting the cached TCP metrics of earlier connections.
        Sysctl("net/ipv4/tcp_no_metrics_save", "1", hosts=True, routers=False),
    )


def build_feature_sysctls(network: Network) -> tuple[Sysctl, ...]:
    """Return the additional sysctls that a network's optional features need."""
    sysctls = []
    if network.has_ecn:  # by default, Linux accepts ECN but does not request it
        sysctls.append(Sysctl("net/ipv4/tcp_ecn", "1", hosts=True, routers=False))
    if network.ecmp:
        # Policy 1 would use the sending socket's hash, which survives a veth and changes after a timeout.
        sysctls.append(Sysctl(ECMP_FIELDS_KEY, str(_FIVE_TUPLE), hosts=False, routers=True))
        sysctls.append(Sysctl("net/ipv4/fib_multipath_hash_policy", "3", hosts=False, routers=True))
    return tuple(sysctls)
