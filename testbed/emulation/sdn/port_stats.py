"""Record the switches' port counters, read through the controller."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any, TypeAlias

from testbed.emulation.sdn.controller import ShortestPaths
from testbed.emulation.sdn.openflow import MAIN_DISPATCHER, Application, hub, ofp_event, ofproto_v1_3, set_ev_cls
from testbed.network.plan import Plan
from testbed.node.journal import Journal

Counts: TypeAlias = tuple[int, int, int]
"""Bytes and packets sent from a port, and packets dropped there."""
MARK = " (openflow)"
"""Appended to a port's name in the table `links` if the counters are a switch's. A switch counts a bundle of packets as
one packet with one header, and does not see the queues behind its ports; rows without the mark are exact."""


class PortCounters(Application):  # type: ignore[misc]
    """Reads the port counters of the switches that a `ShortestPaths` controls."""

    def __init__(self, plan: Plan, paths: ShortestPaths) -> None:
        super().__init__()
        self._plan, self._paths = plan, paths
        self._replies = hub.Queue()

    def count(self, journal: Journal, start: float, moments: Sequence[float]) -> None:
        """Record all shaped ports at `moments`, in seconds after `start` on the monotonic clock. Blocks until done."""
        before: dict[str, Counts] = {}
        for moment in moments:
            hub.sleep(max(0.0, start + moment - time.monotonic()))
            for port, counts in self._read().items():
                size, packets, drops = (
                    now - then for now, then in zip(counts, before.setdefault(port, counts), strict=True)
                )
                journal.write("links", time=moment, port=port + MARK, bytes=size, packets=packets, drops=drops)

    def _read(self) -> dict[str, Counts]:
        """Return the current counters of all switches, by port name."""
        switches = self._paths.switches
        for switch in switches.values():
            switch.send_msg(switch.ofproto_parser.OFPPortStatsRequest(switch, 0, switch.ofproto.OFPP_ANY))
        counts: dict[tuple[int, int], Counts] = {}
        missing = len(switches)
        while missing:
            reply = self._replies.get()
            counts |= {
                (reply.datapath.id, port.port_no): (port.tx_bytes, port.tx_packets, port.tx_dropped)
                for port in reply.body
            }
            missing -= not reply.flags & ofproto_v1_3.OFPMPF_REPLY_MORE
        numbers = {router.name: number for number, router in enumerate(self._plan.routers, 1)}
        return {
            port.name: counts[numbers[port.node], self._paths.ports[port.interface]]
            for port in self._plan.ports
            if port.node in numbers
        }

    @set_ev_cls(ofp_event.EventOFPPortStatsReply, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_port_stats(self, event: Any) -> None:
        self._replies.put(event.msg)
