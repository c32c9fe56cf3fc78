"""Shape the ports of a network: apply settings, read them back, change them in place, and read counters."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from testbed.emulation import netlink, qdisc
from testbed.emulation.netlink import traffic
from testbed.emulation.nodes import NlNode
from testbed.emulation.qdisc import Counters, Part
from testbed.network.model import Channel, Link
from testbed.network.plan import Plan, Port

_NEW = netlink.CREATE | netlink.EXCL


class ShapingError(RuntimeError):
    """A port's setting in the kernel differs from the requested one."""

    def __init__(self, node: str, port: str, setting: str, expected: object, actual: object) -> None:
        super().__init__(f"{node}, port {port}: {setting} is {actual}, expected {expected}")
        self.node, self.port, self.setting, self.expected, self.actual = node, port, setting, expected, actual


@dataclass(frozen=True)
class PortCounters:
    """Traffic sent from a port since it was shaped."""

    bytes: int
    """of Ethernet frames, without preamble, checksum and interframe gap."""
    packets: int
    drops: int
    """Bundles of packets dropped by the queue; `Plan.segments` is the most packets in one."""
    lost: int
    """Bundles lost at random, as configured."""
    backlog: int
    """bytes in the queue now."""


def shape(net: Any, plan: Plan) -> None:
    """Apply every port's channel and read it back.

    Raises OSError that names what the kernel refused, and ShapingError if a setting differs afterwards.
    """
    for port in plan.ports:
        for part in qdisc.parts(port, port.channel):
            _post(net.get(port.node), port, part, _NEW)
    for node in _nodes(net, plan):
        node.netlink.flush()
    verify(net, plan)


def verify(net: Any, plan: Plan) -> None:
    """Compare every setting of every port with the plan. Raises ShapingError for the first that differs."""
    settings = {node.netlink: _settings(node) for node in _nodes(net, plan)}
    for port in plan.ports:
        _compare(port, qdisc.parts(port, port.channel), settings[net.get(port.node).netlink])


def change(net: Any, port: Port, channel: Channel) -> None:
    """Apply `channel` to the port while packets are in flight, and read it back. No packet is lost.

    A channel with a rate must have its queue size filled in. Only settings that differ are changed, and qdiscs are
    never removed: if a port loses its rate, it gets an unlimited one. `port.channel` stays as planned, so `verify`
    fails from then on.

    In a guest a new rate takes effect at once. Any other kernel first accounts for the last bundle at the old rate, so
    a link that gets faster may stall for as long as that bundle takes. On a slow link TCP makes bundles of two packets,
    which take 0.24 s at 100 kbit/s; the maximum is ten packets. With such a kernel, fq_codel also drops whatever no
    longer fits a smaller queue.
    """
    node = net.get(port.node)
    current, parts = _settings(node, port), qdisc.parts(port, channel)
    if channel.rate is None and (port.index, qdisc.CLASS) in current:
        parts.append(qdisc.unlimited_class(port))
    rate_changed = False
    for part in parts:
        kind, settings = current.get((port.index, part.handle), ("", {}))
        if kind != part.kind:
            _post(node, port, part, _NEW)
        elif settings != part.settings or rate_changed:
            _post(node, port, part, 0)
            # Queues below the class may depend on the rate in ways that their settings do not show.
            rate_changed |= part.handle == qdisc.CLASS
    node.netlink.flush()
    _compare(port, parts, _settings(node, port))


def change_link(net: Any, plan: Plan, link: Link) -> list[tuple[Port, Channel]]:
    """Give both directions of a link the properties of `link` at the same moment, and return them."""
    changed = []
    for port in plan.ports:
        if port.wan and port.name in (f"{link.a}>{link.b}", f"{link.b}>{link.a}"):
            channel = link.channel(port.name.partition(">")[0])
            change(net, port, channel)
            if net.fabric is not None:
                net.fabric.set_port_state(port, channel.loss < 1)  # a cut link loses everything
            changed.append((port, channel))
    return changed


def port_counters(net: Any, plan: Plan) -> dict[str, PortCounters]:
    """Return counters by port name. All ports must have been shaped."""
    counters = {node.netlink: _counters(node) for node in _nodes(net, plan)}
    result = {}
    for port in plan.ports:
        queues = counters[net.get(port.node).netlink]
        outer = queues[port.index, qdisc.NETEM if port.delayed else qdisc.HTB]
        inner = queues.get((port.index, qdisc.QUEUE), Counters(0, 0, 0, 0))
        # The drops of the outer qdisc include those of the queue below it.
        lost = outer.drops - inner.drops
        result[port.name] = PortCounters(outer.bytes, outer.packets, inner.drops, lost, inner.backlog)
    return result


def _nodes(net: Any, plan: Plan) -> list[NlNode]:
    """Return the nodes with ports, one per namespace: switches share one, and a reply covers all of it."""
    nodes = [net.get(name) for name in dict.fromkeys(port.node for port in plan.ports)]
    return list({node.netlink: node for node in nodes}.values())


def _post(node: NlNode, port: Port, part: Part, flags: int) -> None:
    """Queue the message that creates a qdisc or class, or, without flags, changes it in place."""
    what = f"{port.node} {port.interface}: {part.kind}"
    node.netlink.post(part.request, flags, part.body, what + " class" * (part.handle == qdisc.CLASS))


_Settings = dict[tuple[int, int], tuple[str, dict[str, int]]]


def _settings(node: NlNode, port: Port | None = None) -> _Settings:
    """Return kind and settings of all qdiscs and classes of a node, or of one port, by interface index and handle."""
    result: _Settings = {}
    for body in node.netlink.dump(netlink.GETQDISC, traffic(0), f"{node.name}: queues"):
        index, handle, kind, settings, _ = qdisc.read(body)
        if port is None or port.index == index:
            result[index, handle] = kind, settings
    for index in [index for index, handle in result if handle == qdisc.HTB]:
        for body in node.netlink.dump(netlink.GETTCLASS, traffic(index), f"{node.name}: classes"):
            _, handle, kind, settings, _ = qdisc.read(body)
            if handle == qdisc.CLASS:
                result[index, handle] = kind, settings
    return result


def _counters(node: NlNode) -> dict[tuple[int, int], Counters]:
    result = {}
    for body in node.netlink.dump(netlink.GETQDISC, traffic(0), f"{node.name}: counters"):
        index, handle, _, _, counters = qdisc.read(body)
        result[index, handle] = counters
    return result


def _compare(port: Port, parts: list[Part], actual: _Settings) -> None:
    for part in parts:
        kind, settings = actual.get((port.index, part.handle), ("none", {}))
        if kind != part.kind:
            raise ShapingError(port.node, port.interface, f"queue {part.handle >> 16}:", part.kind, kind)
        for name, value in part.settings.items():
            if settings.get(name) != value:
                raise ShapingError(port.node, port.interface, f"{part.kind} {name}", value, settings.get(name))
