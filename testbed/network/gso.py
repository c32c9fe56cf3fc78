"""The size of the GSO packets that hosts send, which is also the size of their bursts.

Linux sends up to 64 kB at once. A full queue drops a GSO packet whole, where a real link would drop single frames, so
the testbed sends about 15 kB unless the size is known to matter, or saves much CPU time.
"""

from collections.abc import Iterable, Sequence

from testbed.network.model import MSS, Change, Channel, Link, Network, Tcp
from testbed.network.routes import is_routed

DEFAULT_SEGMENTS, LINUX_SEGMENTS = 10, 45
"""Segments per GSO packet at the default MTU: the testbed's default, and as many as fit in Linux's 64 kB."""
MAX_QUEUE_FRACTION = 2 / 3
"""Largest part of a queue, or of its ECN threshold, that a GSO packet above the default size may fill."""
MAX_BURST_TIME = 1e-3
MIN_BURSTS_PER_QUEUE = 16
"""Limits on the smallest GSO packet of a bulk run: its seconds on a link, and how many must fit in a queue."""
MIN_LARGE_PAYLOAD = 10e6
MIN_LINK_RATE = 1e9
MIN_LAN_RATE = 10e9
"""Bytes of a payload, and bit/s of links and LANs, from which Linux's size saves CPU time and changes results less than
the seed does; see `benchmarks/packet_size.py`."""
MIN_LINK_QUEUE = 128
"""Packets of that size that each link's queue must hold. The size matters more where queues overflow."""


def get_gso_max_segs(
    network: Network, changes: Sequence[Change], tcp: Tcp | None = None, bulk: bool = False, payload: float = 0
) -> int:
    """Return the maximum number of segments per GSO packet.

    Random loss must hit segments individually. Linux's size is needed with a shallow queue, which its bursts overflow
    sooner, and with stock socket buffers, which hold more data in large packets. `bulk` requests it for
    runs that send many gigabytes, since the CPU time is per packet. So does a large `payload`, in bytes, on a fast
    network. Links that no route uses are ignored.
    """
    if has_random_loss(network, changes):
        return 1
    framing, links = network.framing, _list_links(network, changes)
    default, largest = (min(count, count * MSS // framing.mss) for count in (DEFAULT_SEGMENTS, LINUX_SEGMENTS))
    if tcp and suits_large_packets(network, changes, tcp, payload):
        return largest
    is_shallow = any(get_queue_fraction(link) < 1 and is_routed(network, link) for link in links)
    if not (bulk or (tcp and tcp.send_buffer) or is_shallow):
        return default

    def fit(channels: Iterable[Channel]) -> int:
        queues = (min(channel.queue, channel.ecn_threshold or channel.queue) for channel in channels if channel.queue)
        return min([largest, *(int(MAX_QUEUE_FRACTION * queue / framing.frame_size) for queue in queues)])

    segments = fit(_list_lan_channels(network))
    for link in links:
        if (fitting := fit(link.ports.values())) < segments and is_routed(network, link):
            segments = fitting
    return max(default, segments)


def suits_large_packets(network: Network, changes: Sequence[Change], tcp: Tcp, payload: float) -> bool:
    """Return whether a run with a payload of so many bytes is like those on which both packet sizes agree."""
    if payload < MIN_LARGE_PAYLOAD or tcp.congestion != "cubic" or tcp.streams > 1 or tcp.buffer:
        return False
    if sum(1 for site in network.sites if site.hosts) < 2 or has_random_loss(network, changes):
        return False
    lans = _list_lan_channels(network)
    if not all(_is_fast_and_plain(channel, MIN_LAN_RATE, MIN_BURSTS_PER_QUEUE) for channel in lans):
        return False
    for link in _list_links(network, changes):
        is_suitable = all(_is_fast_and_plain(channel, MIN_LINK_RATE, MIN_LINK_QUEUE) for channel in link.ports.values())
        if not is_suitable and is_routed(network, link):
            return False
    return True


def _is_fast_and_plain(channel: Channel, min_rate: float, min_packets: int) -> bool:
    """Return whether a port has `min_rate` bit/s, a FIFO for `min_packets` large packets, and no other feature."""
    if channel.qdisc != "fifo" or channel.ecn or channel.jitter or channel.connection_bandwidth or channel.mss != MSS:
        return False
    if channel.rate is None or channel.queue is None:
        return True
    return channel.rate >= min_rate and channel.queue >= min_packets * LINUX_SEGMENTS * channel.frame_size


def get_bulk_min_segs(network: Network) -> int:
    """Return the segments per GSO packet that even a slow connection sends in a run of many gigabytes.

    Linux sends about 1 ms of a connection's data at once, so parallel connections multiply the packets and the CPU
    time. This is instead the size for one connection that fills the slowest link, and at least Linux's minimum of 2.
    """
    channels = _list_lan_channels(network)
    for link in network.links:
        if is_routed(network, link):
            channels += link.ports.values()
    sizes = [channel.connection_rate * MAX_BURST_TIME / 8 for channel in channels if channel.connection_rate]
    sizes += [(channel.ecn_threshold or channel.queue) / MIN_BURSTS_PER_QUEUE for channel in channels if channel.queue]
    segments = [int(size / network.framing.frame_size) for size in sizes]
    return max(2, min([get_gso_max_segs(network, (), bulk=True), *segments]))


def get_queue_fraction(link: Link) -> float:
    """Return the smallest queue that is set on a link as a fraction of its bandwidth-delay product, at most 1."""
    pairs = [(c.queue, (c.connection_rate or 0.0) * link.rtt / 8) for c in (link.forward, link.backward)]
    return min([1.0] + [queue / bdp for queue, bdp in pairs if queue and queue < round(bdp)])


def has_random_loss(network: Network, changes: Sequence[Change]) -> bool:
    """Return whether any port on a route drops packets at random at any time."""
    if any(0 < channel.loss < 1 for channel in _list_lan_channels(network)):
        return True
    lossy = (link for link in _list_links(network, changes) if 0 < link.forward.loss < 1 or 0 < link.backward.loss < 1)
    return any(is_routed(network, link) for link in lossy)


def _list_links(network: Network, changes: Sequence[Change]) -> list[Link]:
    return [*network.links, *(change.link for change in changes)]


def _list_lan_channels(network: Network) -> list[Channel]:
    return [channel for site in network.sites if site.hosts for channel in (site.port, site.uplink_port)]
