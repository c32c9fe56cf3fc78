"""The window, pacing and packet size with which one TCP connection saturates a path, but overflows no queue."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile

from testbed.network.gso import DEFAULT_SEGMENTS
from testbed.network.model import FRAME_SIZE, MIN_QUEUE_SIZE, MSS, Channel
from testbed.network.plan import ExpectedPath, Plan

UNSHAPED_RATE = 1e9
"""Rate in bit/s at which an unshaped path is probed."""
_MAX_MARGIN = 0.1
"""Maximum fraction by which the pacing rate exceeds the path's rate, to saturate it with a short queue."""
_MIN_HEADROOM = 0.03
"""Fraction by which a port must be faster than the bottleneck for a pacing rate to fit between the two."""
_BACKLOG = 256 * 1024
"""Bytes that wait at the bottleneck of a short path, if its queue has room."""
_PACKETS_PER_QUEUE = 4
"""Number of packets that every queue must hold, since half of it is reserved for bursts."""
_MIN_QUEUE_FRAMES = MIN_QUEUE_SIZE // FRAME_SIZE
"""Frames that every queue must hold. Even a paced connection sends bursts, such as its initial window of ten."""
_BURST_TIME = 10e-6
"""Seconds of traffic that an idle port lets through at once."""


@dataclass(frozen=True)
class ProbeSize:
    """The settings of a transfer."""

    window: int
    """Bytes of payload in flight."""
    pacing_rate: float
    """Maximum rate of payload in bit/s."""
    gso_max_segs: int
    is_lossless: bool
    """Whether the queues hold this transfer without dropping or marking its packets."""


def size_probe(plan: Plan, path: ExpectedPath) -> ProbeSize:
    """Return the settings of a transfer that measures a path's bandwidth."""
    channels = {port.name: port.channel for port in plan.ports}
    rate = path.rate or UNSHAPED_RATE
    bdp = rate * path.round_trip / 8

    # Packets wait at the bottleneck, and at any earlier port that is slower than the sender.
    congested = [channels.get(path.bottleneck or "", Channel())]
    margin = _MAX_MARGIN
    for name in takewhile(lambda name: name != path.bottleneck, path.ports):
        channel = channels[name]
        if channel.rate is None:
            continue
        headroom = channel.rate / rate - 1
        if headroom < _MIN_HEADROOM:
            congested.append(channel)
        else:
            margin = min(margin, headroom / 2)
    queue = min(channel.queue or _BACKLOG for channel in congested)
    if bdp:  # while the window opens, traffic above the path's rate accumulates in the queue
        margin = min(margin, queue / 4 / bdp)
    backlog = min(queue / 2, bdp / 10 + _BACKLOG)

    queues = [channels[name] for name in path.ports]
    has_plain_queues = all(channel.qdisc == "fifo" and not channel.ecn for channel in congested)
    return ProbeSize(
        window=round((bdp + backlog) / plan.framing.overhead),
        pacing_rate=rate * (1 + margin) / plan.framing.overhead,
        gso_max_segs=_choose_packet_size(plan, path, queues),
        is_lossless=has_plain_queues and all(_holds_bursts(channel, rate) for channel in queues),
    )


def _choose_packet_size(plan: Plan, path: ExpectedPath, channels: Sequence[Channel]) -> int:
    """Return the segments per GSO packet for a path with these channels."""
    segments = plan.gso_max_segs
    if not path.loss:  # loss elsewhere selects single segments, which a guest cannot pace at 25 Gbit/s
        segments = max(segments, DEFAULT_SEGMENTS * MSS // max(MSS, plan.framing.mss))
    for channel in channels:
        if limit := channel.ecn_threshold or channel.queue:
            segments = min(segments, limit // (_PACKETS_PER_QUEUE * channel.frame_size))
    return max(1, segments)


def _holds_bursts(channel: Channel, rate: float) -> bool:
    """Return whether a queue neither drops nor marks the bursts of a connection that is paced at `rate` bit/s."""
    limit = channel.ecn_threshold or channel.queue
    if limit is None:
        return True
    if limit < _MIN_QUEUE_FRAMES * channel.frame_size:
        return False
    if channel.qdisc == "red":  # it starts to drop at a sixth of its size
        limit //= 6
    return limit >= rate / 8 * _BURST_TIME
