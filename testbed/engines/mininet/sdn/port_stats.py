"""Recording of OpenFlow port statistics."""

import math
import time
from collections.abc import Sequence
from typing import Any

from testbed.engines.mininet.sdn.controller import ShortestPaths
from testbed.engines.mininet.sdn.openflow import MAIN_DISPATCHER, Application, hub, ofp_event, ofproto_v1_3, set_ev_cls
from testbed.network.plan import Plan
from testbed.node.process.journal import Journal

type Counts = tuple[int, int, int]
"""Port counters: (tx_bytes, tx_packets, tx_dropped)."""
MAX_SLEEP = 1.0
"""Seconds within which the monitor notices that the run has ended early."""
OPENFLOW_SUFFIX = " (openflow)"
"""Port name suffix for switch counters in the `links` table.

Switch counters exclude the qdiscs and treat a GSO packet as one packet with one header. Rows without the suffix are
exact.
"""


class PortStatsMonitor(Application):  # type: ignore[misc]
    """Application that polls the port counters of the switches managed by `ShortestPaths`."""

    def __init__(self, plan: Plan, routing: ShortestPaths) -> None:
        super().__init__()
        self._plan, self._routing = plan, routing
        self._replies = hub.Queue()
        self._end = math.inf

    def end_at(self, offset: float) -> None:
        """Make the sample at `offset` seconds after the start the last one."""
        self._end = offset

    def record_counters(self, journal: Journal, start: float, times: Sequence[float]) -> None:
        """Sample all shaped ports at `times`, in seconds after `start` on the monotonic clock. Blocks until done."""
        baselines: dict[str, Counts] = {}
        for due in times:
            while start + min(due, self._end) - time.monotonic() > MAX_SLEEP:
                hub.sleep(MAX_SLEEP)
            hub.sleep(max(0.0, start + min(due, self._end) - time.monotonic()))
            offset = min(due, self._end)
            for port, counts in self._read().items():
                baseline = baselines.setdefault(port, counts)
                size, packets, drops = (new - old for new, old in zip(counts, baseline, strict=True))
                name = port + OPENFLOW_SUFFIX
                journal.write("links", time=offset, port=name, bytes=size, packets=packets, drops=drops)
            if offset == self._end:
                return

    def _read(self) -> dict[str, Counts]:
        """Return the current counters of all switches, by port name."""
        switches = self._routing.switches
        for switch in switches.values():
            switch.send_msg(switch.ofproto_parser.OFPPortStatsRequest(switch, 0, switch.ofproto.OFPP_ANY))
        counts: dict[tuple[int, int], Counts] = {}
        num_pending = len(switches)
        while num_pending:
            reply = self._replies.get()
            for stat in reply.body:
                counts[reply.datapath.id, stat.port_no] = stat.tx_bytes, stat.tx_packets, stat.tx_dropped
            num_pending -= not reply.flags & ofproto_v1_3.OFPMPF_REPLY_MORE
        dpids = {router.name: dpid for dpid, router in enumerate(self._plan.routers, 1)}
        ports = [port for port in self._plan.ports if port.node in dpids]
        return {port.name: counts[dpids[port.node], self._routing.ports[port.interface]] for port in ports}

    @set_ev_cls(ofp_event.EventOFPPortStatsReply, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_port_stats(self, event: Any) -> None:
        self._replies.put(event.msg)
