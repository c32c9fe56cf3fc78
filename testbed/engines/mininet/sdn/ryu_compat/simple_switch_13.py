"""An OpenFlow 1.3 learning switch with the names that subclasses of `ryu.app.simple_switch_13` use or override."""

from typing import Any

from testbed.engines.mininet.sdn.openflow import CONFIG_DISPATCHER, MAIN_DISPATCHER, ofp_event, ofproto_v1_3, set_ev_cls
from testbed.engines.mininet.sdn.ryu_compat.learning import LearningBridge


class SimpleSwitch13(LearningBridge):
    """A learning switch. Its flows have priority 1 and match `in_port`, `eth_src` and `eth_dst`."""

    OFP_VERSIONS = (ofproto_v1_3.OFP_VERSION,)

    def add_flow(self, datapath: Any, priority: int, match: Any, actions: Any, buffer_id: int | None = None) -> None:
        """Install a permanent flow. `buffer_id` is ignored, because Open vSwitch buffers no packets."""
        parser = datapath.ofproto_parser
        instruction = parser.OFPInstructionActions(ofproto_v1_3.OFPIT_APPLY_ACTIONS, actions)
        datapath.send_msg(parser.OFPFlowMod(datapath, priority=priority, match=match, instructions=[instruction]))

    @set_ev_cls(ofp_event.EventOFPSwitchFeatures, CONFIG_DISPATCHER)  # type: ignore[untyped-decorator]
    def switch_features_handler(self, ev: Any) -> None:
        """Install the table-miss flow, which sends whole frames to the controller."""
        parser = ev.msg.datapath.ofproto_parser
        punt = parser.OFPActionOutput(ofproto_v1_3.OFPP_CONTROLLER, ofproto_v1_3.OFPCML_NO_BUFFER)
        self.add_flow(ev.msg.datapath, 0, parser.OFPMatch(), [punt])

    @set_ev_cls(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _packet_in_handler(self, ev: Any) -> None:
        self._bridge_frame(ev.msg, ev.msg.match["in_port"])

    def _offload_pair(self, switch: Any, in_port: int, source: str, destination: str, actions: list[Any]) -> None:
        match = switch.ofproto_parser.OFPMatch(in_port=in_port, eth_src=source, eth_dst=destination)
        self.add_flow(switch, 1, match, actions)
