"""The transmission time of a program's packets.

htb releases a packet at the start of its transmission, so a message is early by the time of its last packet. The nodes
of an algorithm make up for that; see `testbed.network.last_frame`. A program cannot, so its network does:

* A port splits a GSO packet into frames if the packet would take more than `MAX_PACKET_TIME`.
* If even one frame takes about that long, a `Wire` holds each frame until the end of its transmission. The next port
  then stores and forwards frames, as a real router does.

Fast ports get neither, because both cost CPU time.
"""

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from testbed.network.model import Change, Channel
from testbed.network.plan import Ifb, Plan, Wire, WireRate

MAX_PACKET_TIME = 1.5e-3
"""Seconds that a GSO packet may take. A flow that fills its link sends packets of 1.2 ms, which thus stay whole."""
MIN_WIRE_TIME = 1.2e-3
"""Seconds per frame from which a port has a wire. At the default MTU, that is a port of up to 10 Mbit/s."""

type _History = list[tuple[float, Channel]]
"""The channels of a port, each with the time at which it begins."""


def split_packets(plan: Plan, changes: Sequence[Change]) -> Plan:
    """Return the plan with `Port.splits_packets` set wherever a GSO packet can take too long."""
    histories = _list_histories(plan, changes)
    largest = _get_largest_packet(plan)
    ports = []
    for port in plan.ports:
        is_needed = any(get_max_packet_size(channel) < largest for _, channel in histories[port.index])
        ports.append(replace(port, splits_packets=is_needed))
    return replace(plan, ports=tuple(ports))


def add_wires(plan: Plan, changes: Sequence[Change]) -> Plan:
    """Return the plan with a wire behind each port that needs one at any time. Those ports must split packets."""
    histories = _list_histories(plan, changes)
    peers = {}
    for veth in plan.veth_pairs:
        peers[veth.a.index] = veth.b
        peers[veth.b.index] = veth.a
    wires = []
    for port in plan.ports:
        if port.exempts_acks:  # it models a host's processing, and a wire would charge for the ACKs
            continue
        if rates := _schedule_rates(histories[port.index], _get_largest_packet(plan)):
            wires.append(Wire(port.index, Ifb.attach_to(peers[port.index]), port.ifb is not None, rates))
    return replace(plan, wires=tuple(wires))


def get_max_packet_size(channel: Channel) -> float:
    """Return the bytes above which a port that splits packets does so."""
    if channel.rate is None:
        return math.inf
    return max(channel.frame_size, channel.rate / 8 * MAX_PACKET_TIME)


def _get_largest_packet(plan: Plan) -> int:
    """Return the bytes on the wire of the largest GSO packet that the hosts ever send."""
    segments = max([plan.gso_max_segs, *(update.gso_max_segs for update in plan.host_updates)])
    return segments * plan.framing.frame_size


def _list_histories(plan: Plan, changes: Sequence[Change]) -> dict[int, _History]:
    """Return the history of each port, by interface index."""
    later = defaultdict(list)
    for change in changes:
        for name, channel in change.link.ports.items():
            later[name].append((change.time, channel))
    return {port.index: [(0.0, port.channel), *(later[port.name] if port.wan else ())] for port in plan.ports}


def _schedule_rates(history: _History, largest_packet: int) -> tuple[WireRate, ...]:
    """Return the changes of a wire's rate. It starts without a limit.

    netem fixes a packet's departure when it arrives. If the rate rose in the meantime, that packet would stall the
    link. The wire therefore adopts a higher rate early, by the time of the largest packet that it may be holding.
    """
    steps: list[tuple[float, float]] = []
    packet_size = 0.0
    for time, channel in history:
        rate = channel.rate or math.inf
        if 8 * channel.frame_size / rate < MIN_WIRE_TIME:
            rate = math.inf
        start = time
        while steps and steps[-1][1] < rate:
            since, slower = steps[-1]
            start = min(start, time - 8 * packet_size / slower)
            if start > since:
                break
            start = since
            steps.pop()
        if rate != (steps[-1][1] if steps else math.inf):
            steps.append((start, rate))
        # A packet that stayed whole at an earlier rate may still be in the queue.
        packet_size = max(packet_size, min(largest_packet, get_max_packet_size(channel)))
    return tuple(WireRate(time, None if rate == math.inf else rate) for time, rate in steps)
