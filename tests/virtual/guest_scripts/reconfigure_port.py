"""Guest script that reconfigures a port under load and reports arrival times and drops."""

import json
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Any

from testbed.engines.mininet.build import build_network, get_address, get_namespace_fd
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping, change_port
from testbed.network.model import Channel
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

_UDP_SEGMENT = 103
_DATAGRAM_SIZE = 1472
"""UDP payload of a full 1514-byte frame, in bytes."""
_IDLE_TIMEOUT = 30.0
"""Idle time in seconds after which the receiver stops."""


def open_sockets(source: Any, target: Any) -> tuple[socket.socket, socket.socket]:
    """Open a sending and a receiving UDP socket."""
    with use_netns(get_namespace_fd(target)):
        rx = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    rx.bind((get_address(target), 5000))
    rx.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
    rx.settimeout(_IDLE_TIMEOUT)
    with use_netns(get_namespace_fd(source)):
        tx = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    tx.setsockopt(socket.IPPROTO_UDP, _UDP_SEGMENT, _DATAGRAM_SIZE)
    tx.connect((get_address(target), 5000))
    return tx, rx


def replay(
    net: Any, plan: Plan, channels: Sequence[tuple[float, Channel]], bursts: Sequence[tuple[float, int]]
) -> dict[str, Any]:
    """Replay a schedule of (time, port settings) and (time, packet count) entries, with times in seconds.

    Uses the port of the first host that has the matching queueing discipline.
    """
    port = next(port for port in plan.ports if port.channel.qdisc == channels[0][1].qdisc)
    tx, rx = open_sockets(net.get("h0"), net.get(port.name.partition(">")[2]))
    schedule: list[tuple[float, int, Any]] = [(offset, -1, channel) for offset, channel in channels]
    schedule += [(offset, index, packets) for index, (offset, packets) in enumerate(bursts)]
    samples = []

    def sample() -> None:
        counters = PortCounterReader(net, plan).read()[port.name]
        samples.append([counters.drops, counters.lost, counters.backlog])

    start = time.monotonic()
    arrivals: list[tuple[int, float]] = []
    receiver = Thread(target=receive, args=(rx, start, arrivals))
    receiver.start()
    for offset, index, value in sorted(schedule, key=lambda entry: entry[:2]):
        time.sleep(max(0.0, start + offset - time.monotonic()))
        if index < 0:
            sample()
            change_port(net, port, value)
            sample()
        else:
            tx.send(bytes([index]) * (value * _DATAGRAM_SIZE))
    receiver.join()
    tx.close()
    rx.close()
    return {"arrivals": arrivals, "counters": samples}


def receive(rx: socket.socket, start: float, arrivals: list[tuple[int, float]]) -> None:
    """Record the burst index and arrival time of each packet until the socket times out."""
    with suppress(TimeoutError):
        while True:
            arrivals.append((rx.recv(_DATAGRAM_SIZE)[0], time.monotonic() - start))


def main(path: str, cases_path: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    net = build_network(plan)
    apply_shaping(net, plan)
    results = []
    for channels, bursts in json.loads(Path(cases_path).read_text()):
        results.append(replay(net, plan, [(offset, Channel(**entry)) for offset, entry in channels], bursts))
    print(json.dumps(results))


main(*sys.argv[1:])
