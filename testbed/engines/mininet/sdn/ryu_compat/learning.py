"""The learning and forwarding rules of a transparent bridge (IEEE 802.1D), for any version of OpenFlow."""

from typing import Any

from testbed.engines.mininet.sdn.openflow import Application

_LLDP = b"\x88\xcc"


class LearningBridge(Application):  # type: ignore[misc]
    """Base class of the learning switches. They have no spanning tree, so the network must have no loops."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.mac_to_port: dict[int, dict[str, int]] = {}
        """Port number by datapath ID and MAC address."""

    def _bridge_frame(self, packet_in: Any, in_port: int) -> None:
        """Learn the port of a frame's source, and send the frame to its destination or, if that is unknown, to all."""
        frame = bytes(packet_in.data)
        if frame[12:14] == _LLDP:
            return
        destination = frame[:6].hex(":")
        source = frame[6:12].hex(":")
        switch = packet_in.datapath
        ports = self.mac_to_port.setdefault(switch.id, {})
        ports[source] = in_port
        parser = switch.ofproto_parser
        actions = [parser.OFPActionOutput(ports.get(destination, switch.ofproto.OFPP_FLOOD))]
        if destination in ports:
            self._offload_pair(switch, in_port, source, destination, actions)
        switch.send_msg(parser.OFPPacketOut(switch, switch.ofproto.OFP_NO_BUFFER, in_port, actions, frame))

    def _offload_pair(self, switch: Any, in_port: int, source: str, destination: str, actions: list[Any]) -> None:
        """Install a flow, so that later frames between the same addresses bypass the controller."""
        raise NotImplementedError
