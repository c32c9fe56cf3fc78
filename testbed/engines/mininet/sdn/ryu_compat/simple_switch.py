"""An OpenFlow 1.0 learning switch with the names that subclasses of `ryu.app.simple_switch` use or override."""

from typing import Any

from os_ken.ofproto import ofproto_v1_0

from testbed.engines.mininet.sdn.openflow import MAIN_DISPATCHER, ofp_event, set_ev_cls
from testbed.engines.mininet.sdn.ryu_compat.learning import LearningBridge


class SimpleSwitch(LearningBridge):
    """A learning switch. In OpenFlow 1.0, frames that match no flow go to the controller by default."""

    OFP_VERSIONS = (ofproto_v1_0.OFP_VERSION,)

    def add_flow(self, datapath: Any, in_port: int, dst: str, src: str, actions: Any) -> None:
        """Install a permanent flow between two MAC addresses, with the default priority."""
        parser = datapath.ofproto_parser
        match = parser.OFPMatch(in_port=in_port, dl_src=src, dl_dst=dst)
        datapath.send_msg(parser.OFPFlowMod(datapath, match, actions=actions))

    @set_ev_cls(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _packet_in_handler(self, ev: Any) -> None:
        self._bridge_frame(ev.msg, ev.msg.in_port)

    def _offload_pair(self, switch: Any, in_port: int, source: str, destination: str, actions: list[Any]) -> None:
        self.add_flow(switch, in_port, destination, source, actions)
