"""Guest script that measures TCP ramp-up on a long fat network for each congestion control algorithm."""

import json
import select
import socket
import sys
import time
from pathlib import Path
from typing import Any

from testbed.engines.mininet.build import build_network, get_address, get_namespace_fd, raise_network_limits
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

CHUNK = 1 << 20


def transfer(net: Any, congestion: str, seconds: float, port: int) -> list[float]:
    """Return the goodput in Mbit/s for each second of a transfer."""
    endpoint = (get_address(net["h2"]), port)
    with use_netns(get_namespace_fd(net["h2"])):
        listener = socket.create_server(endpoint)
    with use_netns(get_namespace_fd(net["h1"])):
        sender = socket.socket()
    sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, congestion.encode())
    sender.connect(endpoint)
    receiver, _ = listener.accept()
    receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, CHUNK)
    sender.setblocking(False)
    receiver.setblocking(False)
    poll, content, buffer = select.poll(), bytes(CHUNK), bytearray(2 * CHUNK)
    poll.register(sender, select.POLLOUT)
    poll.register(receiver, select.POLLIN)
    start, goodput = time.monotonic(), [0.0]
    while (now := time.monotonic() - start) < seconds:
        while len(goodput) <= now:
            goodput.append(0.0)
        for descriptor, _ in poll.poll(1000):
            if descriptor == receiver.fileno():
                goodput[-1] += 8e-6 * receiver.recv_into(buffer)
            else:
                sender.send(content)
    return goodput


def main(path: str, seconds: str, *algorithms: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)
    print(json.dumps({name: transfer(net, name, float(seconds), 7000 + i) for i, name in enumerate(algorithms)}))


main(*sys.argv[1:])
