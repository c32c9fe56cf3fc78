"""Piece sizes and sending rates of a ring collective.

Two things keep a ring from its bandwidth bound:

* A member that forwards only whole shards leaves its link idle for one hop's latency in every step. A few pieces per
  shard hide that latency. By default, their number depends only on the size of the shard.
* Every member sends and receives at once. Where the data of one hop shares a link with the ACKs of another, as in a
  star, CUBIC and Reno fill the queue in front of those ACKs. The ACKs then arrive in bursts, the data that they release
  overflows the queue, and each loss stalls the whole ring (Zhang, Shenker and Clark, 1991). Parallel streams overflow a
  queue in the same way. With `tcp.ring_pacing`, such a ring is paced just below the link's current rate, in pieces that
  fit into the queue. This is an idealisation, because a real node knows neither.

With `tcp.ring_pacing`, a shard that takes less than half a hop's latency to send is sent whole. A longer one that needs
no pacing, as with BBR, is sent in up to six pieces.

Pacing ignores other traffic. It does not apply to `all_to_all`, or to the first half of a quantised all-reduce. Shallow
queues need more pieces, and each is a recorded message that costs CPU time.
"""

import math
from collections import Counter
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise

from testbed.network.model import HEADER_SIZE, Channel, Network, Tcp
from testbed.network.routes import find_site_paths, get_channels

MIN_PIPELINED_BYTES = 250_000
"""Size of the vectors in progress, before `workload.scale`, from which shards are split and paced."""
PIECES_PER_STEP = 4
"""Number of pieces that a member of an unpaced ring sends in one step, over all operations in progress."""
QUEUE_FRACTION = 1 / 3
"""Largest paced piece as a fraction of the queue, which must also take the two pieces that a socket may hold back."""
PACING_GAIN = 0.995
"""Fraction of a link's rate that a paced ring uses, including ACKs. The rest drains the queue after a burst."""
INITIAL_WINDOW = 10
"""TCP's initial window in segments (RFC 6928)."""
SLOW_START_PIECES = 128
"""Number of pieces into which a paced vector is split if the initial window does not fill the path."""
SHORT_SHARD_QUEUES = 4
"""Shard size in queues up to which even a one-way link is paced, since too little is in transit to hide a loss."""
MIN_SEGMENTS = 4
"""Smallest piece in segments per stream unless the queue requires less, which keeps headers near 1%."""
MAX_PIECES = 2**16
"""Maximum number of pieces per vector. A vector that would need more to fit into the queues is not paced."""


def count_unpaced_pieces(size: int, total: int, stripe_size: int) -> int:
    """Return the number of pieces of a shard, without any knowledge of the links.

    Args:
        size: Size of the shard in bytes.
        total: Size in bytes of one shard of every operation in progress.
        stripe_size: Bytes in one full segment on every stream.
    """
    piece_size = max(total / PIECES_PER_STEP, MIN_SEGMENTS * stripe_size)
    return max(1, round(size / piece_size))


@dataclass(frozen=True)
class RingPlan:
    """The properties that determine how a paced ring sends its shards. Rates are in bytes/s, including headers."""

    latency: float
    """Mean time in seconds from a send call until the first byte reaches the successor."""
    rate: float
    """Rate of the slowest hop; infinite if none is shaped."""
    pacing_rates: tuple[float, ...]
    """Rate at which each member sends; infinite if it is not paced."""
    queue: float
    """Smallest queue in bytes that a paced hop can overflow; infinite if there is none."""
    streams: int
    mss: int
    slow_hops: tuple[bool, ...]
    """Whether each member sends the last segment of a message in a packet of its own; see `network.last_frame`."""

    @property
    def max_streams(self) -> float:
        """Number of streams whose segments fit into the queue together, as they must because every piece uses all.

        With more, the ring takes 1.3 to 5 times the bandwidth bound, and uninterrupted transfers 1.1 to 1.8 times.
        """
        return self.queue if self.queue == math.inf else max(1, self.queue // (self.mss + HEADER_SIZE))

    def count_pieces(self, size: int, total: float, header: int, min_time: float = 0.0) -> tuple[int, bool]:
        """Return the number of pieces of a shard, and whether they may be paced.

        Args:
            size: Size of the shard in bytes.
            total: Size in bytes of one shard of every operation in progress. Concurrent operations hide each other's
                latency.
            header: Size of a message header in bytes.
            min_time: Shortest useful interval between pieces, in seconds.
        """
        if self.rate == math.inf or total < (in_flight := self.rate * self.latency) / 2:
            return 1, False  # latency dominates
        # A piece must arrive before its receiver runs out of data. Half of the time to spare is left for jitter. If
        # there is none, each step takes the latency plus the time of one piece.
        limit = max((total - in_flight) / 2, in_flight / 4)
        if self.queue < math.inf and in_flight > INITIAL_WINDOW * self.streams * self.mss:
            # ACKs wait behind the pieces of another hop, which prolongs slow start by the time of a few pieces.
            limit = min(limit, max(in_flight / 2, total * len(self.pacing_rates) / SLOW_START_PIECES))
        limit = max(limit, self.rate * min_time, MIN_SEGMENTS * self.streams * self.mss)
        if self.queue < math.inf:
            segments = max(1, int(QUEUE_FRACTION * self.queue / self.streams / (self.mss + HEADER_SIZE)))
            # Stripes differ by up to two elements and two bytes of padding. Each should end in a full segment.
            fitting = self.streams * max(segments * self.mss - header - 10, self.mss // 2)
            if fitting < self.rate * min_time or size * len(self.pacing_rates) > MAX_PIECES * fitting:
                return max(1, math.ceil(size / limit)), False
            limit = min(limit, fitting)
        return max(1, math.ceil(size / limit)), True

    def compute_interval(self, index: int, header: int, size: int) -> float:
        """Return the time in seconds for which a piece of `size` bytes and its ACKs occupy member `index`'s link."""
        rate, stripe = self.pacing_rates[index], size / self.streams + header
        segments = math.ceil(stripe / self.mss)
        # Linux sends GSO packets of about 1 ms, or two to ten segments, and the receiver acknowledges each packet.
        segments_per_packet = min(max(rate / self.streams / 1000 / self.mss, 2), 10)
        if self.slow_hops[index]:
            acks = math.ceil((segments - 1) / segments_per_packet) + 1
        else:
            acks = math.ceil(segments / segments_per_packet)
        return self.streams * (stripe + (segments + acks) * HEADER_SIZE) / (PACING_GAIN * rate)


@lru_cache(maxsize=256)
def plan_ring(network: Network, state: Network, tcp: Tcp, hosts: tuple[str, ...], pace_all: bool = False) -> RingPlan:
    """Plan a paced ring through `hosts`.

    Args:
        network: Network, which determines the routes.
        state: The same network with the current state of its links.
        tcp: TCP settings.
        hosts: Host of each member, in ring order.
        pace_all: Whether to pace even a single stream on a link that carries no ACKs.
    """
    hops = list(pairwise((*hosts, hosts[0])))
    paths = [_list_ports(network, state, source, target) for source, target in hops]
    num_hops = Counter(port for path in paths for port in path)
    ack_ports = {port for source, target in hops for port in _list_ports(network, state, target, source)}
    may_be_rerouted = network.has_unknown_routes or (network.forwarding == "sdn" and state is not network)
    is_paceable = tcp.congestion != "bbr" and not may_be_rerouted
    rates, pacing_rates, queue = [], [], math.inf
    for path in paths:
        limits = [c.connection_bandwidth * c.overhead for c in path.values() if c.connection_bandwidth]
        rate, is_paced = tcp.streams * min(limits, default=math.inf) / 8, False
        for port, channel in path.items():
            # A queue builds up only at a port that is slower than those before it.
            if channel.rate is not None and (fair_rate := channel.rate / 8 / num_hops[port]) < rate:
                rate = fair_rate
                if is_paceable and (pace_all or port in ack_ports or tcp.streams > 1):
                    is_paced, queue = True, min(queue, (channel.queue or math.inf) / num_hops[port])
        rates.append(rate)
        pacing_rates.append(rate if is_paced else math.inf)
    delay = sum(channel.delay for path in paths for channel in path.values())
    delay += sum(network.get_site(host).processing.per_message for host in hosts)
    slow_hops = tuple(any(channel.is_slow for channel in path.values()) for path in paths)
    mss = network.framing.mss
    return RingPlan(delay / len(hosts), min(rates), tuple(pacing_rates), queue, tcp.streams, mss, slow_hops)


def _list_ports(network: Network, state: Network, source: str, target: str) -> dict[tuple[str, str], Channel]:
    """Return the channels between two hosts in order, keyed by their ends. An empty name is a host's router."""
    if source == target:
        return {}
    first, last = network.get_site(source), network.get_site(target)
    sites = find_site_paths(network)[first.name].get(last.name)
    if sites is None:
        return {}
    channels = first.uplink_port, *get_channels(network, source, target, state)[1:-1], last.port
    return dict(zip([(source, ""), *pairwise(sites), ("", target)], channels, strict=True))
