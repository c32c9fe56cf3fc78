"""Netlink options of the queueing disciplines available on rate-limited ports.

Settings have the same names when written and read back. `limit` is always in bytes, and a flag is present only if it
is set.
"""

import math
import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

from testbed.engines.mininet.netlink import pack_attr, pack_u32, parse_attrs
from testbed.network.model import Channel

AVPKT = 1000
"""Average packet size assumed by RED, in bytes."""
_MAX_DROP_PROBABILITY = 0.02
"""RED drop probability when the average queue size reaches the maximum threshold."""
_DECAY_SLOTS = 256
_MAX_HALVINGS = 31
"""Number of halvings after which RED's average is zero."""

_TCA_RED_PARMS = 1
_TCA_RED_STAB = 2
_TCA_RED_MAX_P = 3
_TCA_RED_FLAGS = 4
_RED_FLAGS = {"ecn": 1, "nodrop": 8}
_TCA_FQ_CODEL_LIMIT = 2
_TCA_FQ_CODEL_ECN = 4
_TCA_FQ_CODEL_DROP_BATCH_SIZE = 8
_TCA_FQ_CODEL_MEMORY_LIMIT = 9
_TCA_FQ_PLIMIT = 1
_TCA_FQ_FLOW_PLIMIT = 2
_TCA_FQ_FLOW_MAX_RATE = 7
_MAX_PACKETS = 1_000_000
"""A limit in packets that is never reached."""
_MAX_LIMIT = 1 << 31
"""Largest queue limit that the kernel accepts, in bytes. This is twice the maximum TCP window."""


@dataclass(frozen=True)
class QdiscCodec:
    """Encoder and decoder for one queueing discipline."""

    kind: str
    """Kernel name of the qdisc."""
    settings: Callable[[Channel], dict[str, int]]
    encode: Callable[[Channel], bytes]
    """Function that encodes the TCA_OPTIONS payload."""
    decode: Callable[[bytes], dict[str, int]]
    """Function that decodes settings from a TCA_OPTIONS payload."""
    is_leaf: bool = True
    """Whether the qdisc stores packets itself. If not, a child FIFO stores them and enforces the limit."""


def _get_limit(channel: Channel) -> int:
    assert channel.queue is not None
    return min(channel.queue, _MAX_LIMIT)


def _get_fifo_settings(channel: Channel) -> dict[str, int]:
    return {"limit": _get_limit(channel)}


def _encode_fifo(channel: Channel) -> bytes:
    return struct.pack("=I", _get_limit(channel))  # struct tc_fifo_qopt


def _decode_fifo(options: bytes) -> dict[str, int]:
    return {"limit": _unpack_u32(options)}


def _unpack_u32(payload: bytes) -> int:
    (value,) = struct.unpack_from("=I", payload)
    return int(value)


def _get_red_settings(channel: Channel) -> dict[str, int]:
    """Return RED settings, with thresholds at 1/6 and 1/2 of the queue size.

    The limit is 0, because a non-zero limit makes RED flush its child qdisc on every change.
    """
    limit = _get_limit(channel)
    settings = {"limit": 0, "min": max(AVPKT, limit // 6), "max": max(2 * AVPKT, limit // 2)}
    if channel.ecn:
        settings["ecn"] = 1
    return settings


def _encode_red(channel: Channel) -> bytes:
    """Encode RED options.

    See Floyd and Jacobson, "Random Early Detection Gateways for Congestion Avoidance", 1993.
    """
    settings = _get_red_settings(channel)
    burst = math.ceil((2 * settings["min"] + settings["max"]) / (3 * AVPKT))  # the guideline of tc-red(8)
    max_wlog = 31 - settings["max"].bit_length()  # the kernel keeps the average in 32 bits, shifted by the weight
    wlog = min(compute_wlog(settings["min"], burst), max_wlog)
    assert channel.rate is not None
    scale, decay = _build_decay_table(wlog, 8 * AVPKT / channel.rate)
    return _pack_red(settings, wlog, scale, decay)


def _get_step_settings(channel: Channel) -> dict[str, int]:
    """Return the RED settings that mark every packet from a threshold on, as DCTCP expects (RFC 8257).

    With `nodrop`, packets that cannot be marked, such as pings, are queued as in any FIFO.
    """
    assert channel.ecn_threshold is not None
    return {"limit": 0, "min": channel.ecn_threshold, "max": channel.ecn_threshold, "ecn": 1, "nodrop": 1}


def _encode_step(channel: Channel) -> bytes:
    # With a weight of 1, and no memory across idle periods, RED's average is the current queue length.
    decay = bytes([_MAX_HALVINGS]) * _DECAY_SLOTS
    return _pack_red(_get_step_settings(channel), wlog=0, scale=0, decay=decay)


def _pack_red(settings: dict[str, int], wlog: int, scale: int, decay: bytes) -> bytes:
    parameters = struct.pack(
        "=3I4B",  # struct tc_red_qopt
        settings["limit"],
        settings["min"],
        settings["max"],
        wlog,
        0,  # Plog, which TCA_RED_MAX_P supersedes
        scale,
        0,  # flags, which TCA_RED_FLAGS supersedes
    )
    options = pack_attr(_TCA_RED_PARMS, parameters)
    options += pack_attr(_TCA_RED_STAB, decay)
    options += pack_u32(_TCA_RED_MAX_P, round(_MAX_DROP_PROBABILITY * 2**32))
    flags = sum(bit for name, bit in _RED_FLAGS.items() if name in settings)
    if flags:
        options += pack_attr(_TCA_RED_FLAGS, struct.pack("=2I", flags, sum(_RED_FLAGS.values())))  # value and mask
    return options


def compute_wlog(qth_min: int, burst: int) -> int:
    """Return -log2 of the EWMA weight for which a burst of `burst` packets keeps the average below `qth_min` bytes."""
    for power in range(1, 31):
        weight = 2.0**-power
        if burst + 1 - qth_min / AVPKT <= (1 - (1 - weight) ** burst) / weight:
            return power
    return 31


@cache
def _build_decay_table(wlog: int, packet_time: float) -> tuple[int, bytes]:
    """Return the scale and lookup table for the decay of the average queue size during idle periods.

    The table maps `idle microseconds >> scale` to a number of halvings. `packet_time` is the transmission time of one
    packet in seconds.
    """
    halvings_per_us = -math.log2(1 - 2.0**-wlog) / (packet_time * 1e6)
    us_per_slot = _MAX_HALVINGS / halvings_per_us / (_DECAY_SLOTS - 1)  # the last slot clears the average
    scale = math.ceil(math.log2(max(1.0, us_per_slot)))
    table = bytearray()
    for slot in range(_DECAY_SLOTS):
        halvings = int((slot << scale) * halvings_per_us)
        table.append(min(_MAX_HALVINGS, halvings))
    return scale, bytes(table)


def _decode_red(options: bytes) -> dict[str, int]:
    fields = parse_attrs(options)
    limit, qth_min, qth_max = struct.unpack_from("=3I", fields[_TCA_RED_PARMS])
    settings = {"limit": limit, "min": qth_min, "max": qth_max}
    flags = _unpack_u32(fields.get(_TCA_RED_FLAGS, bytes(4)))
    for name, bit in _RED_FLAGS.items():
        if flags & bit:
            settings[name] = 1
    return settings


def _get_fq_codel_settings(channel: Channel) -> dict[str, int]:
    settings = {"limit": _get_limit(channel)}
    if channel.ecn:
        settings["ecn"] = 1
    return settings


def _encode_fq_codel(channel: Channel) -> bytes:
    """Encode fq_codel options with the default target and interval and a byte limit.

    See Nichols and Jacobson, "Controlling Queue Delay", 2012, and RFC 8290.

    The drop batch size is 1. The default (half the queue, up to 64 GSO packets) saves CPU time, but would drop queued
    packets when the limit is reduced.

    Unlike the guest kernel, stock kernels account for packet memory rather than length. A 60 kB limit then holds 39 kB
    of individual packets, or nearly 60 kB of GSO packets.
    """
    options = pack_u32(_TCA_FQ_CODEL_LIMIT, _MAX_PACKETS)
    options += pack_u32(_TCA_FQ_CODEL_ECN, bool(channel.ecn))
    options += pack_u32(_TCA_FQ_CODEL_DROP_BATCH_SIZE, 1)
    return options + pack_u32(_TCA_FQ_CODEL_MEMORY_LIMIT, _get_limit(channel))


def _decode_fq_codel(options: bytes) -> dict[str, int]:
    fields = parse_attrs(options)
    settings = {"limit": _unpack_u32(fields[_TCA_FQ_CODEL_MEMORY_LIMIT])}
    if _unpack_u32(fields[_TCA_FQ_CODEL_ECN]):
        settings["ecn"] = 1
    return settings


def encode_fq(maxrate: int) -> bytes:
    """Encode the options of a lossless fq qdisc that paces each connection at up to `maxrate` bytes/s."""
    limits = pack_u32(_TCA_FQ_PLIMIT, _MAX_PACKETS) + pack_u32(_TCA_FQ_FLOW_PLIMIT, _MAX_PACKETS)
    return limits + pack_u32(_TCA_FQ_FLOW_MAX_RATE, maxrate)


def decode_fq(options: bytes) -> dict[str, int]:
    """Decode the settings of an fq qdisc."""
    fields = parse_attrs(options)
    return {"maxrate": _unpack_u32(fields[_TCA_FQ_FLOW_MAX_RATE])}


QDISCS = {
    "fifo": QdiscCodec("bfifo", _get_fifo_settings, _encode_fifo, _decode_fifo),
    "red": QdiscCodec("red", _get_red_settings, _encode_red, _decode_red, is_leaf=False),
    "fq_codel": QdiscCodec("fq_codel", _get_fq_codel_settings, _encode_fq_codel, _decode_fq_codel),
}
"""Queueing disciplines by configuration name."""
_STEP_MARKING = QdiscCodec("red", _get_step_settings, _encode_step, _decode_red, is_leaf=False)


def select_codec(channel: Channel) -> QdiscCodec:
    """Return the qdisc that implements a channel's queue. A FIFO needs RED above it to mark packets."""
    if channel.ecn_threshold is not None:
        return _STEP_MARKING
    return QDISCS[channel.qdisc]
