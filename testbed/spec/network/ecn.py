"""The `ecn` key of links and networks: Explicit Congestion Notification (RFC 3168).

If any queue marks, all hosts negotiate ECN. CUBIC and Reno treat a mark like a loss, DCTCP slows in proportion to the
marked packets, and BBR ignores marks. Events do not change a threshold.
"""

from dataclasses import replace
from typing import Annotated, Any

from pydantic import Field, PlainValidator

from testbed.network.model import FRAME_SIZE, Channel, Network
from testbed.spec.parsing.diagnostics import field_error
from testbed.spec.parsing.section import accepts
from testbed.spec.parsing.units import SIZE, format_quantity, parse_quantity

MAX_THRESHOLD = 2_000_000_000
"""Largest marking threshold in bytes. The kernel stores it in 31 bits."""


@accepts(bool, SIZE)
def _parse_ecn(value: object) -> bool | int:
    if isinstance(value, bool):
        return value
    threshold = int(parse_quantity(value, SIZE))
    if not FRAME_SIZE <= threshold <= MAX_THRESHOLD:
        limits = f"{FRAME_SIZE} B (one frame) to {format_quantity(MAX_THRESHOLD, SIZE)}"
        raise ValueError(f"must be from {limits}, got {format_quantity(threshold, SIZE)}.")
    return threshold


Ecn = Annotated[bool | int, PlainValidator(_parse_ecn), Field(examples=["100 kB"])]
"""The marking threshold of a FIFO in bytes, or whether RED or fq_codel marks the packets that it would drop."""


def to_ecn_fields(ecn: bool | int) -> dict[str, Any]:
    """Convert the value of an `ecn` key to fields of `Channel`."""
    if isinstance(ecn, bool):
        return {"ecn": ecn, "ecn_threshold": None}
    return {"ecn": True, "ecn_threshold": ecn}


def check_ecn(channel: Channel) -> str:
    """Return why a channel cannot mark packets as it is asked to, or an empty string."""
    if not channel.ecn:
        return ""
    if channel.rate is None:
        return 'marking requires a bandwidth limit; add e.g. "bandwidth: 100 Mbit/s".'
    threshold = channel.ecn_threshold
    if channel.qdisc == "fifo" and threshold is None:
        return 'a FIFO needs the queue length at which it marks; use e.g. "ecn: 20 kB", or "qdisc: red".'
    if channel.qdisc != "fifo" and threshold is not None:
        return f'{channel.qdisc} decides when to mark; use "ecn: true", or remove "qdisc".'
    if threshold and channel.queue and threshold >= channel.queue:
        queue = format_quantity(channel.queue, SIZE)
        return f'a queue of {queue} never reaches this threshold; lower "ecn" or increase "queue".'
    return ""


def with_ecn(network: Network, ecn: bool | int) -> Network:
    """Return the network with `ecn` on every link and LAN that has a bandwidth but no `ecn` of its own.

    Raises:
        ValidationError: If a queue cannot mark packets in this way, or none would.
    """
    if not ecn:
        return network

    def apply(channel: Channel) -> Channel:
        if channel.rate is None or channel.ecn is not None:
            return channel
        value = ecn if channel.qdisc == "fifo" else True
        channel = replace(channel, **to_ecn_fields(value))
        if problem := check_ecn(channel):
            raise field_error(problem, "ecn")
        return channel

    sites = tuple(replace(site, lan=apply(site.lan)) for site in network.sites)
    links = tuple(replace(link, forward=apply(link.forward), backward=apply(link.backward)) for link in network.links)
    network = replace(network, sites=sites, links=links)
    if not network.has_ecn:
        raise field_error('no link would mark packets; give the links a "bandwidth", or remove this key.', "ecn")
    return network
