"""The tc commands that are equivalent to a plan's shaping.

They are decoded from the netlink requests that `shaping.py` sends, so no setting is calculated twice.

tc rounds delays and bursts to about a microsecond.
"""

import math
import struct
from bisect import bisect_left
from collections.abc import Callable, Iterator

from testbed.engines.mininet import qdisc
from testbed.engines.mininet.netlink import RTM_NEWTCLASS, parse_attrs
from testbed.engines.mininet.qdisc import TcObject
from testbed.engines.mininet.queues import AVPKT, compute_wlog
from testbed.network.plan import Ifb, Plan, Port

_TCMSG = struct.Struct("=12xI4x")  # only the parent
_TCA_OPTIONS = 2
_TCA_HTB_INIT = 2
_TCA_RED_PARMS = 1
_TCA_RED_MAX_P = 3
_TCA_U32_CLASSID = 1
_TCA_U32_SEL = 5
_U32_SEL_SIZE = 16
_FQ_OPTIONS = {1: "limit", 2: "flow_limit", 7: "maxrate"}
_FQ_CODEL_OPTIONS = {2: "limit", 4: "ecn", 8: "drop_batch", 9: "memory_limit"}


def iter_tc_commands(plan: Plan) -> Iterator[str]:
    """Yield the lines of a shell script. A comment before each group of commands names the node that runs them."""
    peers = {}
    for veth in plan.veth_pairs:
        peers[veth.a.index] = veth.b.node
        peers[veth.b.index] = veth.a.node
    for port in plan.ports:
        for stage in port.stages:
            yield f"# on {stage.node}: packets from {port.node} to {peers[port.index]}"
            if port.ifb is not None and stage.index == port.ifb.index:
                yield from _format_redirection(port.ifb)
            for obj in qdisc.build_hierarchy(stage, stage.channel):
                yield _format_object(stage, obj)
            for body in qdisc.build_filters(stage):
                yield _format_filter(stage, body)
            yield ""


def _format_redirection(ifb: Ifb) -> list[str]:
    action = f"action mirred egress redirect dev {ifb.interface}"
    return [
        f"ip link add {ifb.interface} up type ifb",
        f"tc qdisc add dev {ifb.source.interface} ingress",
        f"tc filter add dev {ifb.source.interface} parent ffff: protocol all prio 1 u32 match u32 0 0 {action}",
    ]


def _parse_request(body: bytes) -> tuple[str, bytes]:
    """Return the parent of a qdisc, class or filter in tc's syntax, and its encoded options."""
    (parent,) = _TCMSG.unpack_from(body)
    options = parse_attrs(body[_TCMSG.size :])[_TCA_OPTIONS]
    if parent == qdisc.TC_H_ROOT:
        return "root", options
    return f"parent {_format_handle(parent)}", options


def _format_object(port: Port, obj: TcObject) -> str:
    parent, options = _parse_request(obj.body)
    handle = _format_handle(obj.handle)
    if obj.msg_type == RTM_NEWTCLASS:
        return f"tc class add dev {port.interface} {parent} classid {handle} htb {_format_class(obj.settings)}"
    arguments = _FORMATTERS[obj.kind](port, obj.settings, options)
    return f"tc qdisc add dev {port.interface} {parent} handle {handle} {obj.kind} {arguments}"


def _format_filter(port: Port, body: bytes) -> str:
    parent, options = _parse_request(body)
    fields = parse_attrs(options)
    command = f"tc filter add dev {port.interface} {parent} protocol ip prio 1 u32"
    for mask, value, offset in struct.iter_unpack("=4s4si4x", fields[_TCA_U32_SEL][_U32_SEL_SIZE:]):
        command += f" match u32 0x{value.hex()} 0x{mask.hex()} at {offset}"
    (target,) = struct.unpack("=I", fields[_TCA_U32_CLASSID])
    return f"{command} flowid {_format_handle(target)}"


def _format_class(settings: dict[str, int]) -> str:
    burst = round(settings["rate"] * settings["burst"] * qdisc.TICK_NS / 1e9)  # tc expects bytes instead of ticks
    return f"rate {_format_rate(settings['rate'])} burst {burst} cburst {burst} quantum {settings['quantum']}"


def _format_netem(port: Port, settings: dict[str, int], options: bytes) -> str:
    text = f"limit {settings['limit']}"
    if settings["delay"] or settings["jitter"]:
        text += f" delay {settings['delay'] / 1e6:.12g}ms"
    if settings["jitter"]:
        text += f" {settings['jitter'] / 1e6:.12g}ms distribution normal"
    if settings["loss"]:
        text += f" loss {round(100 * settings['loss'] / 2**32, 7):.9g}%"
    if settings["rate"]:
        text += f" rate {_format_rate(settings['rate'])}"
    return text


def _format_htb(port: Port, settings: dict[str, int], options: bytes) -> str:
    _, _, default_class = struct.unpack_from("=3I", parse_attrs(options)[_TCA_HTB_INIT])
    return f"default {default_class:x}"


def _format_fifo(port: Port, settings: dict[str, int], options: bytes) -> str:
    return f"limit {settings['limit']}"


def _format_red(port: Port, settings: dict[str, int], options: bytes) -> str:
    assert port.channel.rate is not None and port.channel.queue is not None
    fields = parse_attrs(options)
    (wlog,) = struct.unpack_from("=12xB", fields[_TCA_RED_PARMS])
    (max_p,) = struct.unpack("=I", fields[_TCA_RED_MAX_P])
    limit = min(port.channel.queue, 2**31)  # tc insists on one, but the child FIFO replaces it
    text = f"limit {limit} min {settings['min']} max {settings['max']} avpkt {AVPKT}"
    text += f" burst {_find_red_burst(settings['min'], wlog)} probability {max_p / 2**32:.6g}"
    text += f" bandwidth {_format_rate(round(port.channel.rate / 8))}"
    for flag in ("ecn", "nodrop"):
        if settings.get(flag):
            text += f" {flag}"
    if wlog == 0:
        text += "  # averages with a weight of 1/2, because tc cannot set the testbed's weight of 1"
    return text


def _find_red_burst(qth_min: int, wlog: int) -> int:
    """Return the smallest `burst` from which tc derives a weight of at most 2^-wlog."""
    bursts = range(math.ceil(qth_min / AVPKT), 2**31)
    return bursts[bisect_left(bursts, wlog, key=lambda burst: compute_wlog(qth_min, burst))]


def _format_fq(port: Port, settings: dict[str, int], options: bytes) -> str:
    return _format_attributes(options, _FQ_OPTIONS)


def _format_fq_codel(port: Port, settings: dict[str, int], options: bytes) -> str:
    return _format_attributes(options, _FQ_CODEL_OPTIONS)


def _format_attributes(options: bytes, names: dict[int, str]) -> str:
    """Format 32-bit attributes, given the name of each type in tc."""
    words = []
    for attribute, payload in parse_attrs(options).items():
        name = names[attribute]
        (value,) = struct.unpack("=I", payload)
        if name == "ecn":
            words.append("ecn" if value else "noecn")
        elif name == "maxrate":
            words += [name, _format_rate(value)]
        else:
            words += [name, str(value)]
    return " ".join(words)


def _format_handle(handle: int) -> str:
    major, minor = divmod(handle, 1 << 16)
    return f"{major:x}:{minor:x}" if minor else f"{major:x}:"


def _format_rate(bytes_per_second: int) -> str:
    """Format a rate in the largest unit that represents it exactly."""
    bits = 8 * bytes_per_second
    for unit, size in (("tbit", 10**12), ("gbit", 10**9), ("mbit", 10**6), ("kbit", 10**3), ("tibit", 2**40)):
        if bits % size == 0:
            return f"{bits // size}{unit}"
    return f"{bits}bit"


_FORMATTERS: dict[str, Callable[[Port, dict[str, int], bytes], str]] = {
    "netem": _format_netem,
    "htb": _format_htb,
    "bfifo": _format_fifo,
    "red": _format_red,
    "fq": _format_fq,
    "fq_codel": _format_fq_codel,
}
"""Formatter of the arguments of each qdisc, given its port, its settings and its encoded options."""
