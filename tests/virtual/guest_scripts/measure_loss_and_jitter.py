"""Guest script that measures packet loss and jitter with one-way UDP probes."""

import json
import socket
import statistics
import sys
import time
from pathlib import Path
from typing import Any

from testbed.engines.mininet.build import build_network, get_address, get_namespace_fd
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

COUNT = 4000


def measure_delays(net: Any, source: str, target: str) -> list[float]:
    """Send COUNT datagrams and return the one-way delays of those received, in seconds. Hosts share a clock."""
    with use_netns(get_namespace_fd(net.get(target))):
        rx = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    rx.bind((get_address(net.get(target)), 5000))
    rx.settimeout(0.5)
    with use_netns(get_namespace_fd(net.get(source))):
        tx = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    samples = []
    for _ in range(COUNT):
        sent = time.monotonic()
        tx.sendto(b"x", (get_address(net.get(target)), 5000))
        try:
            rx.recv(16)
        except TimeoutError:
            continue
        samples.append(time.monotonic() - sent)
    return samples


def main(path: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    net = build_network(plan)
    apply_shaping(net, plan)
    lossy, jittery = measure_delays(net, "h1", "h2"), measure_delays(net, "h2", "h3")
    result = {
        "arrived": len(lossy) / COUNT,
        "lost": PortCounterReader(net, plan).read()["a>b"].lost,
        "steady": [min(lossy), max(lossy)],
        "mean": statistics.mean(jittery),
        "deviation": statistics.stdev(jittery),
        "within one deviation": sum(abs(x - 0.020) < 0.002 for x in jittery) / len(jittery),
    }
    net.stop()
    print(json.dumps(result))


main(*sys.argv[1:])
