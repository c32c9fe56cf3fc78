"""OpenFlow controller for link discovery, shortest-path forwarding and rerouting on port failure.

Hosts send all frames to their gateway's MAC address, and the egress switch substitutes the destination host's address.
Neither ARP nor flooding is needed, so the topology may contain loops.
"""

import struct
from collections.abc import Callable
from typing import Any

from testbed.engines.mininet.sdn import openflow
from testbed.engines.mininet.sdn.flows import Flow, FlowTable, build_host_flows, build_site_flows
from testbed.engines.mininet.sdn.openflow import CONFIG_DISPATCHER, MAIN_DISPATCHER, ofp_event, ofproto_v1_3, set_ev_cls
from testbed.network.plan import Plan

_ETH_P_IP, _ETH_P_DISCOVERY = 0x0800, 0x88B5
"""EtherTypes. 0x88B5 is reserved for experimental use by IEEE 802, so hosts and switches ignore it."""
_FRAME = struct.Struct("!6s6sHQ36x")
"""Discovery frame: destination, source, EtherType, sender's datapath ID, and padding to the minimum length."""
_HIGHEST_PRIORITY = 100
"""Priority of the discovery flow. All other flows use their prefix length."""


class ShortestPaths(openflow.Application):  # type: ignore[misc]
    """Shortest-path forwarding application. Datapath ID n (1-based) corresponds to the n-th router of the plan.

    Adjacency is learnt from discovery frames, and link delays are taken from the plan.
    """

    OFP_VERSIONS = (ofproto_v1_3.OFP_VERSION,)

    def __init__(self, plan: Plan, on_update: Callable[[int], None]) -> None:
        """Initialise the application. `on_update` receives the number of changed flows after each confirmed update."""
        super().__init__()
        assert plan.sdn_network is not None, "the controller requires an SDN network"
        self._plan, self._network, self._on_update = plan, plan.sdn_network, on_update
        self._routers = dict(enumerate(plan.routers, 1))
        self.switches: dict[int, Any] = {}
        """Connected switches by datapath ID."""
        self.ports: dict[str, int] = {}
        """Port numbers, by interface."""
        self._adjacency: dict[tuple[str, str], int] = {}
        """Output port by (site, neighbouring site), regardless of port state."""
        self._down_ports: set[tuple[str, int]] = set()
        """Ports that are down: site and port number."""
        self._installed: dict[int, FlowTable] = {}
        self._pending_barriers: set[tuple[int, int]] = set()
        self._num_changed = 0
        self._discovery_started = False

    @set_ev_cls(ofp_event.EventOFPPortDescStatsReply, [CONFIG_DISPATCHER, MAIN_DISPATCHER])  # type: ignore[untyped-decorator]
    def _on_port_desc(self, event: Any) -> None:
        """Register a new switch from its port description reply, which may be multipart."""
        switch = event.msg.datapath
        for port in event.msg.body:
            self._update_port(switch.id, port)
        if not event.msg.flags & ofproto_v1_3.OFPMPF_REPLY_MORE:
            self.switches[switch.id], self._installed[switch.id] = switch, {}
            flow = _build_flow(switch, _HIGHEST_PRIORITY, {"eth_type": _ETH_P_DISCOVERY}, [_build_punt(switch)])
            self._send(switch, [flow])

    @set_ev_cls(ofp_event.EventOFPBarrierReply, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_barrier_reply(self, event: Any) -> None:
        """Handle a barrier reply. Start discovery once all switches have installed the discovery flow."""
        self._pending_barriers.discard((event.msg.datapath.id, event.msg.xid))
        if self._pending_barriers or len(self.switches) < len(self._routers):
            return
        if self._discovery_started:
            num_changed, self._num_changed = self._num_changed, 0
            self._on_update(num_changed)
        else:
            self._discovery_started = True
            for switch in self.switches.values():
                switch.send_msg(_build_discovery(switch))
            self._update_flows()

    @set_ev_cls(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_packet_in(self, event: Any) -> None:
        """Learn a link from the ingress port of a discovery frame."""
        *_, ethertype, sender = _FRAME.unpack_from(event.msg.data)
        if ethertype == _ETH_P_DISCOVERY:
            receiver, neighbour = self._routers[event.msg.datapath.id], self._routers[sender]
            self._adjacency[receiver.site, neighbour.site] = event.msg.match["in_port"]
            self._update_flows()

    @set_ev_cls(ofp_event.EventOFPPortStatus, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_port_status(self, event: Any) -> None:
        """Reroute after a port status change."""
        self._update_port(event.msg.datapath.id, event.msg.desc)
        self._update_flows()

    def _update_port(self, dpid: int, port: Any) -> None:
        self.ports[port.name.decode()] = port.port_no
        down = port.state & ofproto_v1_3.OFPPS_LINK_DOWN or port.config & ofproto_v1_3.OFPPC_PORT_DOWN
        (self._down_ports.add if down else self._down_ports.discard)((self._routers[dpid].site, port.port_no))

    def _update_flows(self) -> None:
        """Bring every switch's flows up to date, once all links have been discovered."""
        if not self._discovery_started or len(self._adjacency) < 2 * len(self._network.links):
            return
        up = {pair: port for pair, port in self._adjacency.items() if (pair[0], port) not in self._down_ports}
        hosts, sites = build_host_flows(self._plan, self.ports), build_site_flows(self._plan, self._network, up)
        for dpid, switch in self.switches.items():
            name = self._routers[dpid].name
            installed, table = self._installed[dpid], hosts[name] | sites[name]
            changes = [_build_delete(switch, target) for target in installed if target not in table]
            changes += [_build_add(switch, dst, flow) for dst, flow in table.items() if installed.get(dst) != flow]
            self._installed[dpid] = table
            self._num_changed += len(changes)
            if changes:
                self._send(switch, changes)

    def _send(self, switch: Any, messages: list[Any]) -> None:
        """Send the messages, followed by a barrier request to detect when the switch has applied them."""
        barrier = switch.ofproto_parser.OFPBarrierRequest(switch)
        self._pending_barriers.add((switch.id, switch.set_xid(barrier)))
        for message in [*messages, barrier]:
            switch.send_msg(message)


def _build_discovery(switch: Any) -> Any:
    """Return the message that makes a switch send a discovery frame out of every port."""
    ofproto, parser = switch.ofproto, switch.ofproto_parser
    frame = _FRAME.pack(b"\xff" * 6, b"\x02" + bytes(5), _ETH_P_DISCOVERY, switch.id)
    return parser.OFPPacketOut(
        switch, buffer_id=ofproto.OFP_NO_BUFFER, in_port=ofproto.OFPP_CONTROLLER,
        actions=[parser.OFPActionOutput(ofproto.OFPP_ALL)], data=frame,
    )  # fmt: skip


def _build_punt(switch: Any) -> Any:
    return switch.ofproto_parser.OFPActionOutput(switch.ofproto.OFPP_CONTROLLER, switch.ofproto.OFPCML_NO_BUFFER)


def _build_add(switch: Any, target: tuple[str, int], flow: Flow) -> Any:
    """Return the message that installs a flow to `target`, replacing an earlier one."""
    parser = switch.ofproto_parser
    # Decrement the TTL, so that packets expire in transient loops during rerouting.
    actions = [parser.OFPActionDecNwTtl()]
    if flow.host_mac:
        actions.append(parser.OFPActionSetField(eth_dst=flow.host_mac))
    return _build_flow(switch, target[1], _build_match(target), [*actions, parser.OFPActionOutput(flow.port)])


def _build_delete(switch: Any, target: tuple[str, int]) -> Any:
    """Return the message that deletes the flow to `target`, so that its packets are dropped."""
    ofproto, parser = switch.ofproto, switch.ofproto_parser
    return parser.OFPFlowMod(
        switch, priority=target[1], match=parser.OFPMatch(**_build_match(target)), command=ofproto.OFPFC_DELETE_STRICT,
        out_port=ofproto.OFPP_ANY, out_group=ofproto.OFPG_ANY,
    )  # fmt: skip


def _build_flow(switch: Any, priority: int, match: dict[str, Any], actions: list[Any]) -> Any:
    ofproto, parser = switch.ofproto, switch.ofproto_parser
    instructions = [parser.OFPInstructionActions(ofproto.OFPIT_APPLY_ACTIONS, actions)]
    return parser.OFPFlowMod(switch, priority=priority, match=parser.OFPMatch(**match), instructions=instructions)


def _build_match(target: tuple[str, int]) -> dict[str, Any]:
    address, prefix_length = target
    mask = (0xFFFFFFFF << (32 - prefix_length) & 0xFFFFFFFF).to_bytes(4, "big")
    return {"eth_type": _ETH_P_IP, "ipv4_dst": (address, ".".join(map(str, mask)))}
