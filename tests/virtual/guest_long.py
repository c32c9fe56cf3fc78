"""In the guest: how long one flow takes until it fills a long fat link, for each congestion control."""

from __future__ import annotations

import json
import select
import socket
import sys
import time
from pathlib import Path
from typing import Any

from testbed.emulation.build import address, build, namespace_fd, widen_tcp_memory
from testbed.emulation.namespaces import inside
from testbed.emulation.shaping import shape
from testbed.network.plan import Plan
from testbed.spec.serialisation import from_plain

CHUNK = 1 << 20


def transfer(net: Any, congestion: str, seconds: float, port: int) -> list[float]:
    """Mbit/s that arrive in each second."""
    where = (address(net["h2"]), port)
    with inside(namespace_fd(net["h2"])):
        listener = socket.create_server(where)
    with inside(namespace_fd(net["h1"])):
        sender = socket.socket()
    sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, congestion.encode())
    sender.connect(where)
    receiver, _ = listener.accept()
    receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, CHUNK)
    sender.setblocking(False)
    receiver.setblocking(False)
    poll, content, buffer = select.poll(), bytes(CHUNK), bytearray(2 * CHUNK)
    poll.register(sender, select.POLLOUT)
    poll.register(receiver, select.POLLIN)
    start, found = time.monotonic(), [0.0]
    while (now := time.monotonic() - start) < seconds:
        while len(found) <= now:
            found.append(0.0)
        for descriptor, _ in poll.poll(1000):
            if descriptor == receiver.fileno():
                found[-1] += 8e-6 * receiver.recv_into(buffer)
            else:
                sender.send(content)
    return found


def main(path: str, seconds: str, *kinds: str) -> None:
    plan = from_plain(Plan, json.loads(Path(path).read_text()))
    widen_tcp_memory()
    net = build(plan)
    shape(net, plan)
    print(json.dumps({kind: transfer(net, kind, float(seconds), 7000 + i) for i, kind in enumerate(kinds)}))


main(*sys.argv[1:])
