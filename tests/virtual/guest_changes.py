"""In the guest: a port changes while packets wait and are on their way. When does each arrive, and what is dropped?"""

from __future__ import annotations

import json
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Any

from testbed.emulation.build import address, build, namespace_fd
from testbed.emulation.namespaces import inside
from testbed.emulation.shaping import change, port_counters, shape
from testbed.network.model import Channel
from testbed.network.plan import Plan
from testbed.spec.serialisation import from_plain

_UDP_SEGMENT = 103
_DATAGRAM = 1472
"""bytes, in a full frame of 1514."""
_SILENCE = 30.0
"""seconds, after which nothing more is expected."""


def sockets(source: Any, target: Any) -> tuple[socket.socket, socket.socket]:
    """One to send from and one to receive with."""
    with inside(namespace_fd(target)):
        inlet = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    inlet.bind((address(target), 5000))
    inlet.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
    inlet.settimeout(_SILENCE)
    with inside(namespace_fd(source)):
        outlet = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    outlet.setsockopt(socket.IPPROTO_UDP, _UDP_SEGMENT, _DATAGRAM)
    outlet.connect((address(target), 5000))
    return outlet, inlet


def play(
    net: Any, plan: Plan, channels: Sequence[tuple[float, Channel]], bundles: Sequence[tuple[float, int]]
) -> dict[str, Any]:
    """What a port is from when on, and when how many packets are sent over it at once. Times are seconds.

    The port is the one with that kind of queue, from the first host to another.
    """
    port = next(port for port in plan.ports if port.channel.discipline == channels[0][1].discipline)
    outlet, inlet = sockets(net.get("h0"), net.get(port.name.partition(">")[2]))
    due: list[tuple[float, int, Any]] = [(when, -1, channel) for when, channel in channels]
    due += [(when, number, packets) for number, (when, packets) in enumerate(bundles)]
    seen = []

    def look() -> None:
        counted = port_counters(net, plan)[port.name]
        seen.append([counted.drops, counted.lost, counted.backlog])

    start = time.monotonic()
    arrivals: list[tuple[int, float]] = []
    receiver = Thread(target=receive, args=(inlet, start, arrivals))
    receiver.start()
    for when, number, what in sorted(due, key=lambda one: one[:2]):
        time.sleep(max(0.0, start + when - time.monotonic()))
        if number < 0:
            look()
            change(net, port, what)
            look()
        else:
            outlet.send(bytes([number]) * (what * _DATAGRAM))
    receiver.join()
    outlet.close()
    inlet.close()
    return {"arrivals": arrivals, "seen": seen}


def receive(inlet: socket.socket, start: float, arrivals: list[tuple[int, float]]) -> None:
    """Number and time of every packet until there is silence."""
    with suppress(TimeoutError):
        while True:
            arrivals.append((inlet.recv(_DATAGRAM)[0], time.monotonic() - start))


def main(path: str, scenes: str) -> None:
    plan = from_plain(Plan, json.loads(Path(path).read_text()))
    net = build(plan)
    shape(net, plan)
    found = []
    for channels, bundles in json.loads(Path(scenes).read_text()):
        found.append(play(net, plan, [(when, Channel(**one)) for when, one in channels], bundles))
    print(json.dumps(found))


main(*sys.argv[1:])
