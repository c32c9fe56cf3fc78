"""Netlink encoding and decoding of a port's qdisc hierarchy.

    root 1: netem         delay, jitter and loss; effectively unlimited, since it holds the packets in flight
      1:1 -> 2: htb       rate limit, in class 2:1
        2:1 -> 3: bfifo   byte-limited queue; alternatively fq_codel, or red with a bfifo child
          3:1 -> 4: bfifo

Placing the queue at the leaf makes its limit exact; with htb above netem, it would be counted in GSO packets. All ports
use the same hierarchy, so any setting can be changed in place. If `Port.has_netem` is false, htb is the root, which
supports kernels without netem.

A slow port of a program's network has two further qdiscs, which `testbed.network.wires` explains:

      1:1 -> 6: tbf       above htb; it has no rate limit, but splits large GSO packets
    root 7: netem         on an ifb device at the far end of the link; it holds each frame for its transmission time

A host's own port never has netem; see `Port.ifb`. If its connections are limited, its queue is divided by destination:

        2:1 -> 3: htb     classifier without a rate limit
          3:1 -> 5: bfifo unlimited connections
          3:k -> 1k: fq   connections with the same `maxrate`
"""

import struct
from dataclasses import dataclass
from functools import cache

from testbed.engines.mininet import filters
from testbed.engines.mininet.netlink import (
    RTM_NEWQDISC,
    RTM_NEWTCLASS,
    pack_attr,
    pack_string,
    pack_tcmsg,
    pack_u32,
    parse_attrs,
)
from testbed.engines.mininet.queues import QDISCS, QdiscCodec, decode_fq, encode_fq, select_codec
from testbed.network.model import FRAME_SIZE, MAX_SLOW_RATE, Channel
from testbed.network.plan import Port, Wire
from testbed.network.wires import get_max_packet_size

# Handles are encoded as `major << 16 | minor`. Only classes have a minor number.
_MINOR_MASK = 0xFFFF
TC_H_ROOT = 0xFFFFFFFF
NETEM = 0x10000
HTB = 0x20000
CLASS = 0x20001
QUEUE = 0x30000
CHILD_FIFO = 0x40000
_NETEM_BAND = 0x10001
_QUEUE_BAND = 0x30001
_DEFAULT_QUEUE = 0x50000
_SPLITTER = 0x60000
_SPLITTER_BAND = 0x60001
_WIRE = 0x70000
_FIRST_FQ = 0x100000

_TCA_KIND = 1
_TCA_OPTIONS = 2
_TCA_STATS2 = 7
_TCA_STATS_BASIC = 1
_TCA_STATS_QUEUE = 3
_TCA_STATS_PKT64 = 8
_TCA_NETEM_DELAY_DIST = 2
_TCA_NETEM_RATE = 6
_TCA_NETEM_RATE64 = 8
_TCA_NETEM_LATENCY64 = 10
_TCA_NETEM_JITTER64 = 11
_TCA_HTB_PARMS = 1
_TCA_HTB_INIT = 2
_TCA_HTB_RATE64 = 6
_TCA_HTB_CEIL64 = 7
_TCA_TBF_PARMS = 1
_TCA_TBF_RATE64 = 4
_TCA_TBF_BURST = 6
_TC_LINKLAYER_ETHERNET = 1
_TCMSG_SIZE = 20
_NETEM_QOPT_SIZE = 24
TICK_NS = 64
"""Length of a packet scheduler tick in nanoseconds."""
_NETEM_LIMIT = 1_000_000
"""Maximum number of packets held by netem."""
_IN_ORDER_RATE = 1 << 62
"""Rate in bytes/s at which any packet takes less than a nanosecond."""
_UNLIMITED_RATE = 10**12
"""Rate in bytes/s for a port whose limit has been removed."""
_QUANTUM = 15_140
"""HTB quantum in bytes (ten frames). Irrelevant with one class, but the kernel logs a warning if it is unset."""
_TIMER_SLACK = 10e-6
"""Timer latency in seconds that is tolerated without loss of throughput."""
_SHORT_BURST = 0.5e-3
"""Seconds to which `Port.has_short_burst` limits a burst. A message can arrive so much too early."""
_MAX_TAG_SIZE = 32
"""Bytes of VLAN or MPLS tags that a frame may have. tbf drops a packet that is too large and cannot be split."""
_MAX_U32 = 0xFFFFFFFF
_LOSS_SCALE = _MAX_U32
_TABLE_SIZE = 4096
"""Size of the netem distribution table."""
_TABLE_SCALE = 8192
"""Value in that table that represents one standard deviation."""


@dataclass(frozen=True)
class Counters:
    """Counters of one qdisc since it was created."""

    bytes: int
    packets: int
    drops: int
    backlog: int


@dataclass(frozen=True)
class TcObject:
    """A qdisc or class, with its desired settings and the netlink request that applies them."""

    handle: int
    kind: str
    settings: dict[str, int]
    msg_type: int
    body: bytes


def build_hierarchy(port: Port, channel: Channel) -> list[TcObject]:
    """Build the qdiscs and classes that implement `channel` on a port, parents first."""
    result = []
    parent = TC_H_ROOT
    if port.has_netem:
        result.append(_build_netem(port.index, NETEM, TC_H_ROOT, get_netem_settings(port, channel)))
        parent = _NETEM_BAND
    if port.splits_packets:
        result.append(_build_splitter(port, channel, parent))
        parent = _SPLITTER_BAND
    if channel.rate is None and not port.connection_limits:
        return result
    result.append(_build_htb(port, HTB, parent))
    result.append(_build_class(port, CLASS, channel.rate))
    if port.connection_limits:
        return result + _build_divided_queue(port, channel)
    return result + _build_queue(port, channel, QUEUE, CLASS)


def _build_divided_queue(port: Port, channel: Channel) -> list[TcObject]:
    """Build a queue with a class for the unlimited connections, and one for each limit."""
    result = [_build_htb(port, QUEUE, CLASS), _build_class(port, _QUEUE_BAND, None)]
    if channel.rate is not None:
        result += _build_queue(port, channel, _DEFAULT_QUEUE, _QUEUE_BAND)
    for number, limit in enumerate(port.connection_limits, 1):
        settings = {"maxrate": max(1, round(limit.rate / 8))}
        options = encode_fq(settings["maxrate"])
        band = _QUEUE_BAND + number
        handle = _FIRST_FQ + (number << 16)
        result.append(_build_class(port, band, None))
        result.append(_make_object(port.index, handle, band, "fq", settings, options))
    return result


def build_filters(port: Port) -> list[bytes]:
    """Build the requests for the filters of a port. They never change."""
    requests = []
    if port.exempts_acks:
        # htb sends the packets of class 0 ahead of all others, without charging for them.
        for keys in filters.match_pure_acks():
            requests.append(filters.pack_classifier(port.index, HTB, keys, HTB))
    for number, limit in enumerate(port.connection_limits, 1):
        for subnet in limit.subnets:
            keys = filters.match_destination(subnet)
            requests.append(filters.pack_classifier(port.index, QUEUE, keys, _QUEUE_BAND + number))
    return requests


def build_unlimited_class(port: Port) -> TcObject:
    """Build an effectively unlimited HTB class, which removes a rate limit without deleting any qdisc."""
    return _build_class(port, CLASS, None)


def _make_object(index: int, handle: int, parent: int, kind: str, settings: dict[str, int], options: bytes) -> TcObject:
    body = pack_tcmsg(index, handle, parent) + pack_string(_TCA_KIND, kind) + pack_attr(_TCA_OPTIONS, options)
    msg_type = RTM_NEWTCLASS if handle & _MINOR_MASK else RTM_NEWQDISC
    return TcObject(handle, kind, settings, msg_type, body)


def _build_htb(port: Port, handle: int, parent: int) -> TcObject:
    """Build an HTB qdisc whose default class is 1."""
    parameters = struct.pack(
        "=5I",  # struct tc_htb_glob
        3,  # version
        10,  # r2q, which is unused because every class has a quantum
        1,  # default class
        0,  # debugging flags
        0,  # a counter
    )
    return _make_object(port.index, handle, parent, "htb", {}, pack_attr(_TCA_HTB_INIT, parameters))


def _build_queue(port: Port, channel: Channel, handle: int, parent: int) -> list[TcObject]:
    """Build the channel's queueing discipline, with a child FIFO if it needs one."""

    def build(codec: QdiscCodec, handle: int, parent: int) -> TcObject:
        return _make_object(port.index, handle, parent, codec.kind, codec.settings(channel), codec.encode(channel))

    codec = select_codec(channel)
    result = [build(codec, handle, parent)]
    if not codec.is_leaf:
        result.append(build(QDISCS["fifo"], CHILD_FIFO, handle + 1))
    return result


def _build_splitter(port: Port, channel: Channel, parent: int) -> TcObject:
    """Build a tbf qdisc without a rate limit. It splits the GSO packets that are larger than its bucket."""
    size = round(min(get_max_packet_size(channel) + _MAX_TAG_SIZE, _MAX_U32 // 2))
    return _make_object(port.index, _SPLITTER, parent, "tbf", {"limit": size}, encode_splitter(size))


def encode_splitter(size: int) -> bytes:
    """Encode the options of a tbf qdisc whose bucket has `size` bytes and is always full."""
    rate = struct.pack("=BBHhHI", 0, _TC_LINKLAYER_ETHERNET, 0, 0, 0, _MAX_U32)  # struct tc_ratespec
    # struct tc_tbf_qopt. The kernel does not report the bucket's size, so `limit` repeats it. That is the size of the
    # default queue, which htb replaces as soon as any packet has to wait.
    parameters = rate + bytes(len(rate)) + struct.pack("=3I", size, 0, 0)
    options = pack_attr(_TCA_TBF_PARMS, parameters)
    options += pack_attr(_TCA_TBF_RATE64, struct.pack("=Q", _IN_ORDER_RATE))
    return options + pack_u32(_TCA_TBF_BURST, size)


def build_wire(wire: Wire, rate: float | None) -> TcObject:
    """Build the netem qdisc that transmits packets at `rate` bit/s, or at once."""
    byte_rate = _IN_ORDER_RATE if rate is None else max(1, round(rate / 8))
    settings = {"rate": byte_rate, "delay": 0, "jitter": 0, "loss": 0, "limit": _NETEM_LIMIT}
    return _build_netem(wire.ifb.index, _WIRE, _NETEM_BAND if wire.shares_ifb else TC_H_ROOT, settings)


def _build_netem(index: int, handle: int, parent: int, settings: dict[str, int]) -> TcObject:
    """Build a netem qdisc with the settings that `get_netem_settings` describes."""
    # struct tc_netem_qopt. The 64-bit attributes below replace its delay and jitter.
    options = struct.pack("=6I", 0, settings["limit"], settings["loss"], 0, 0, 0)
    options += pack_attr(_TCA_NETEM_LATENCY64, struct.pack("=q", settings["delay"]))
    options += pack_attr(_TCA_NETEM_JITTER64, struct.pack("=q", settings["jitter"]))
    rate32 = settings["rate"] if settings["rate"] <= _MAX_U32 else 0
    options += pack_attr(_TCA_NETEM_RATE, struct.pack("=IiIi", rate32, 0, 0, 0))  # 0 clears an earlier rate
    if settings["rate"] > _MAX_U32:
        options += pack_attr(_TCA_NETEM_RATE64, struct.pack("=Q", settings["rate"]))
    if settings["jitter"]:
        options += pack_attr(_TCA_NETEM_DELAY_DIST, _build_normal_table())
    return _make_object(index, handle, parent, "netem", settings, options)


def _build_class(port: Port, handle: int, bandwidth: float | None) -> TcObject:
    """Build an HTB class that is limited to `bandwidth` bit/s, or effectively unlimited."""
    settings = get_htb_settings(bandwidth or 8.0 * _UNLIMITED_RATE, port.channel.frame_size)
    if port.has_exact_timers and bandwidth and bandwidth <= MAX_SLOW_RATE:  # see `testbed.network.last_frame`
        settings["burst"] = 0
    elif port.has_short_burst:
        settings["burst"] = min(settings["burst"], round(_SHORT_BURST * 1e9 / TICK_NS))
    rate32 = min(settings["rate"], _MAX_U32)
    rate = struct.pack("=BBHhHI", 0, _TC_LINKLAYER_ETHERNET, 0, 0, 0, rate32)  # struct tc_ratespec
    burst = settings["burst"]
    # struct tc_htb_opt. The class never borrows, so `ceil` and `cburst` equal `rate` and `burst`.
    parameters = rate + rate + struct.pack("=5I", burst, burst, settings["quantum"], 0, 0)
    options = pack_attr(_TCA_HTB_PARMS, parameters)
    if settings["rate"] > _MAX_U32:
        options += pack_attr(_TCA_HTB_RATE64, struct.pack("=Q", settings["rate"]))
        options += pack_attr(_TCA_HTB_CEIL64, struct.pack("=Q", settings["rate"]))
    parent = handle & ~_MINOR_MASK
    return _make_object(port.index, handle, parent, "htb", settings, options)


def get_netem_settings(port: Port, channel: Channel) -> dict[str, int]:
    """Return netem settings: delay and jitter in ns, loss scaled to 2^32 - 1, limit in packets and rate in bytes/s.

    Setting any rate makes netem preserve packet order. Otherwise, reducing the delay would reorder packets, which TCP
    would treat as loss. No rate is set with jitter, where packets are delayed independently.
    """
    return {
        "rate": _IN_ORDER_RATE if port.wan and not channel.jitter else 0,
        "delay": round(channel.delay * 1e9),
        "jitter": round(channel.jitter * 1e9),
        "loss": round(channel.loss * _LOSS_SCALE),
        # In older kernels, netem counts the frames of a split packet as they are added, but not as they leave.
        "limit": _MAX_U32 if port.splits_packets else _NETEM_LIMIT,
    }


def get_htb_settings(rate: float, frame_size: int = FRAME_SIZE) -> dict[str, int]:
    """Return HTB settings for `rate` bit/s: rate in bytes/s, burst in ticks and quantum in bytes.

    An idle link may exceed its rate for one burst, so the burst is limited to one frame plus the timer slack.
    """
    byte_rate = max(1, round(rate / 8))
    burst = frame_size / byte_rate + _TIMER_SLACK
    return {"rate": byte_rate, "burst": round(burst * 1e9 / TICK_NS), "quantum": _QUANTUM}


def parse_message(body: bytes) -> tuple[int, int, str, dict[str, int], Counters]:
    """Parse a qdisc or class message into (interface index, handle, kind, settings, counters)."""
    _, index, handle, _, _ = struct.unpack_from("=BxxxiIII", body)
    fields = parse_attrs(body[_TCMSG_SIZE:])
    kind = fields[_TCA_KIND].rstrip(b"\0").decode()
    options = fields.get(_TCA_OPTIONS, b"")
    parsers = {queue.kind: queue.decode for queue in QDISCS.values()}
    parsers |= {"netem": _parse_netem, "htb": _parse_htb, "tbf": _parse_tbf, "fq": decode_fq}
    settings = {}
    if kind in parsers and options:
        settings = parsers[kind](options)
    return index, handle, kind, settings, _parse_counters(fields.get(_TCA_STATS2, b""))


def parse_counters(body: bytes) -> Counters:
    """Parse only the counters of a qdisc message."""
    return _parse_counters(parse_attrs(body[_TCMSG_SIZE:]).get(_TCA_STATS2, b""))


def _parse_netem(options: bytes) -> dict[str, int]:
    _, limit, loss = struct.unpack_from("=3I", options)
    extra = parse_attrs(options[_NETEM_QOPT_SIZE:])
    (delay,) = struct.unpack("=q", extra[_TCA_NETEM_LATENCY64])
    (jitter,) = struct.unpack("=q", extra[_TCA_NETEM_JITTER64])
    (rate,) = struct.unpack_from("=I", extra[_TCA_NETEM_RATE])
    if _TCA_NETEM_RATE64 in extra:
        (rate,) = struct.unpack("=Q", extra[_TCA_NETEM_RATE64])
    return {"delay": delay, "jitter": jitter, "loss": loss, "limit": limit, "rate": rate}


def _parse_htb(options: bytes) -> dict[str, int]:
    fields = parse_attrs(options)
    if _TCA_HTB_PARMS not in fields:  # the qdisc, rather than a class
        return {}
    parameters = fields[_TCA_HTB_PARMS]
    (rate,) = struct.unpack_from("=I", parameters, 8)
    burst, _, quantum = struct.unpack_from("=3I", parameters, 24)
    if _TCA_HTB_RATE64 in fields:
        (rate,) = struct.unpack("=Q", fields[_TCA_HTB_RATE64])
    return {"rate": rate, "burst": burst, "quantum": quantum}


def _parse_tbf(options: bytes) -> dict[str, int]:
    (limit,) = struct.unpack_from("=24xI", parse_attrs(options)[_TCA_TBF_PARMS])
    return {"limit": limit}


def _parse_counters(stats: bytes) -> Counters:
    fields = parse_attrs(stats)
    size, packets = struct.unpack_from("=QI", fields.get(_TCA_STATS_BASIC, bytes(16)))
    if _TCA_STATS_PKT64 in fields:
        (packets,) = struct.unpack("=Q", fields[_TCA_STATS_PKT64])
    _, backlog, drops, _, _ = struct.unpack_from("=5I", fields.get(_TCA_STATS_QUEUE, bytes(20)))
    return Counters(size, packets, drops, backlog)


@cache
def _build_normal_table() -> bytes:
    """Build the inverse CDF table of a normal distribution. Without a table, netem jitter is uniform."""
    from statistics import NormalDist  # slow to import, and most networks have no jitter

    normal = NormalDist()
    values = [round(_TABLE_SCALE * normal.inv_cdf((i + 0.5) / _TABLE_SIZE)) for i in range(_TABLE_SIZE)]
    return struct.pack(f"={_TABLE_SIZE}h", *values)
