"""Traffic shaping: applying, verifying and changing port settings, and reading counters.

`testbed.engines.mininet.qdisc` defines the qdiscs of a port. This module sends them to the kernel and reads them back.
"""

from collections.abc import Container
from dataclasses import replace
from typing import Any

from testbed.engines.mininet import filters, netlink, qdisc
from testbed.engines.mininet.links import pack_ifb
from testbed.engines.mininet.netlink import pack_tcmsg
from testbed.engines.mininet.nodes import NlNode
from testbed.engines.mininet.qdisc import TcObject
from testbed.network.model import Channel, Link
from testbed.network.plan import Ifb, Plan, Port, Wire

_CREATE_FLAGS = netlink.CREATE | netlink.EXCL
_CHANGE_FLAGS = 0

_Settings = dict[tuple[int, int], tuple[str, dict[str, int]]]
"""Kind and settings of qdiscs and classes, by interface index and handle."""


class ShapingError(RuntimeError):
    """A port's setting in the kernel differs from the requested one."""

    def __init__(self, node: str, port: str, setting: str, expected: object, actual: object) -> None:
        super().__init__(f"{node}, port {port}: {setting} is {actual}, expected {expected}")
        self.node = node
        self.port = port
        self.setting = setting
        self.expected = expected
        self.actual = actual


def apply_shaping(net: Any, plan: Plan) -> None:
    """Configure and verify the qdiscs of all ports. Wires hold no packet until `change_wire` gives them a rate.

    Raises:
        OSError: If the kernel rejects a request.
        ShapingError: If a setting reads back differently.
    """
    for port in plan.ports:
        if port.ifb is not None:
            _redirect(net.get(port.ifb.source.node), port.ifb)
    for port in plan.stages:
        node = net.get(port.node)
        for obj in qdisc.build_hierarchy(port, port.channel):
            _post(node, port, obj, _CREATE_FLAGS)
        for body in qdisc.build_filters(port):
            node.netlink.post(netlink.RTM_NEWTFILTER, _CREATE_FLAGS, body, f"{port.node} {port.interface}: filter")
    for node in _list_nodes(net, plan):
        node.netlink.flush()
    verify(net, plan)
    for wire in plan.wires:
        if not wire.shares_ifb:
            _redirect(net.get(wire.ifb.source.node), wire.ifb)
        _write_wire(net, wire, None, _CREATE_FLAGS)


def change_wire(net: Any, wire: Wire, rate: float | None) -> None:
    """Set and verify the rate of a wire, in bit/s."""
    _write_wire(net, wire, rate, _CHANGE_FLAGS)


def _write_wire(net: Any, wire: Wire, rate: float | None, flags: int) -> None:
    ifb = wire.ifb
    node = net.get(ifb.source.node)
    device = Port(ifb.interface, ifb.source.node, ifb.interface, ifb.index, wan=False, channel=Channel())
    obj = qdisc.build_wire(wire, rate)
    _post(node, device, obj, flags)
    node.netlink.flush()
    _verify_port(device, [obj], _read_settings(node, device))


def verify(net: Any, plan: Plan) -> None:
    """Check the kernel's settings of all ports against the plan.

    Raises:
        ShapingError: On the first mismatch.
    """
    settings = {node.netlink: _read_settings(node) for node in _list_nodes(net, plan)}
    for port in plan.stages:
        expected = qdisc.build_hierarchy(port, port.channel)
        actual = settings[net.get(port.node).netlink]
        _verify_port(port, expected, actual)


def verify_port(net: Any, port: Port, nodes: Container[str]) -> None:
    """Check that the devices of a port that are on `nodes` still limit, delay and drop packets as its channel says.

    Raises:
        ShapingError: On the first mismatch.
    """
    channel = port.channel
    if not (channel.rate or channel.delay or channel.loss):
        return
    for stage in port.stages:
        if stage.node in nodes:
            actual = _read_settings(net.get(stage.node), stage)
            _verify_port(stage, qdisc.build_hierarchy(stage, stage.channel), actual)
    if port.ifb is not None and port.ifb.source.node in nodes:
        source = port.ifb.source
        request = pack_tcmsg(source.index, 0, filters.INGRESS)
        bodies = net.get(source.node).netlink.dump(netlink.RTM_GETTFILTER, request, f"{source.node}: filters")
        if not any(b"mirred" in body for body in bodies):
            raise ShapingError(source.node, source.interface, "the ingress filter", "mirred", "missing")


def change_port(net: Any, port: Port, channel: Channel) -> None:
    """Reconfigure and verify a live port without dropping packets.

    A rate-limited channel must have its queue size resolved. Only differing settings are written, and qdiscs are never
    deleted: removing a limit sets an effectively unlimited rate. `port.channel` is not updated, so `verify` fails
    afterwards.

    The guest kernel applies a new rate immediately. Stock kernels first charge the last GSO packet at the old rate, so
    a link may stall for that long after a rate increase. GSO packets have up to ten segments, and two on slow links
    (0.24 s at 100 kbit/s). On stock kernels, fq_codel also drops packets in excess of a reduced limit.
    """
    for stage in replace(port, channel=channel).stages:
        _change_stage(net.get(stage.node), stage)


def _change_stage(node: NlNode, port: Port) -> None:
    """Bring the qdiscs of one device into line with `port.channel`."""
    current = _read_settings(node, port)
    objects = qdisc.build_hierarchy(port, port.channel)
    was_limited = (port.index, qdisc.CLASS) in current
    if was_limited and port.channel.rate is None:  # deleting the class would drop its queue
        objects.append(qdisc.build_unlimited_class(port))
    rate_changed = False
    for obj in objects:
        kind, settings = current.get((port.index, obj.handle), ("", {}))
        if kind != obj.kind:
            _post(node, port, obj, _CREATE_FLAGS)
        elif settings != obj.settings or rate_changed:
            _post(node, port, obj, _CHANGE_FLAGS)
            # Child qdiscs may have rate-dependent parameters that cannot be read back.
            if obj.handle == qdisc.CLASS:
                rate_changed = True
    node.netlink.flush()
    _verify_port(port, objects, _read_settings(node, port))


def change_link(net: Any, plan: Plan, link: Link) -> list[tuple[Port, Channel]]:
    """Reconfigure both directions of a link and return the ports with their new channels."""
    channels = link.ports
    updates = []
    for port in plan.ports:
        if not port.wan or port.name not in channels:
            continue
        channel = channels[port.name]
        change_port(net, port, channel)
        if net.fabric is not None:
            net.fabric.set_port_state(port, channel.loss < 1)  # 100% loss means the link is down
        updates.append((port, channel))
    return updates


def _list_nodes(net: Any, plan: Plan) -> list[NlNode]:
    """Return one node per namespace with shaped ports, since a dump covers a whole namespace."""
    nodes = {}
    for port in plan.stages:
        node = net.get(port.node)
        nodes[node.netlink] = node
    return list(nodes.values())


def _redirect(node: NlNode, ifb: Ifb) -> None:
    """Queue the messages that create an ifb device and redirect the packets from its source to it."""
    source = ifb.source.index
    label = f"{node.name} {ifb.source.interface}"
    node.netlink.post(netlink.RTM_NEWLINK, _CREATE_FLAGS, pack_ifb(ifb.index, ifb.interface), f"{label}: ifb")
    node.netlink.post(netlink.RTM_NEWQDISC, _CREATE_FLAGS, filters.pack_ingress_qdisc(source), f"{label}: ingress")
    redirection = filters.pack_redirection(source, ifb.index)
    node.netlink.post(netlink.RTM_NEWTFILTER, _CREATE_FLAGS, redirection, f"{label}: mirred")


def _post(node: NlNode, port: Port, obj: TcObject, flags: int) -> None:
    """Queue the message that creates a qdisc or class, or, without flags, changes it in place."""
    label = f"{port.node} {port.interface}: {obj.kind}"
    if obj.msg_type == netlink.RTM_NEWTCLASS:
        label += " class"
    node.netlink.post(obj.msg_type, flags, obj.body, label)


def _read_settings(node: NlNode, port: Port | None = None) -> _Settings:
    """Return kind and settings of all qdiscs and classes of a node, or of one port, by interface index and handle."""
    result: _Settings = {}
    for body in node.netlink.dump(netlink.RTM_GETQDISC, pack_tcmsg(0), f"{node.name}: queues"):
        index, handle, kind, settings, _ = qdisc.parse_message(body)
        if port is None or port.index == index:
            result[index, handle] = kind, settings
    # Unlike qdiscs, classes can only be listed for one interface at a time.
    limited = [index for index, handle in result if handle == qdisc.HTB]
    for index in limited:
        for body in node.netlink.dump(netlink.RTM_GETTCLASS, pack_tcmsg(index), f"{node.name}: classes"):
            _, handle, kind, settings, _ = qdisc.parse_message(body)
            if kind == "htb":
                result[index, handle] = kind, settings
    return result


def _verify_port(port: Port, objects: list[TcObject], actual: _Settings) -> None:
    for obj in objects:
        kind, settings = actual.get((port.index, obj.handle), ("none", {}))
        if kind != obj.kind:
            raise ShapingError(port.node, port.interface, f"qdisc {obj.handle >> 16}:", obj.kind, kind)
        for name, value in obj.settings.items():
            if settings.get(name) != value:
                raise ShapingError(port.node, port.interface, f"{obj.kind} {name}", value, settings.get(name))
