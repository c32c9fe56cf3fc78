"""Guest script that measures the RTT under load for each queueing discipline."""

import json
import re
import sys
from pathlib import Path

from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

BULK = """import socket, sys
with socket.create_connection((sys.argv[1], 9)) as sock:
    for _ in range(200):
        sock.sendall(bytes(50_000))"""
SINK = """import socket
sock, _ = socket.create_server(("", 9)).accept()
while sock.recv(1 << 20):
    pass"""


def main(path: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    net = build_network(plan)
    apply_shaping(net, plan)
    rtts = {}
    for host in ("h1", "h2", "h3"):
        target = net.get(host)
        sink = target.popen([sys.executable, "-c", SINK])
        target.cmd("sleep 1")
        bulk = net.get("h0").popen([sys.executable, "-c", BULK, target.IP()])
        target.cmd("sleep 3")
        output = net.get("h0").cmd(f"ping -c 40 -i 0.1 -q {target.IP()}")
        bulk.kill()
        sink.kill()
        rtts[host] = float(re.findall(r"= [\d.]+/([\d.]+)/", output)[0])
    drops = {name: count.drops for name, count in PortCounterReader(net, plan).read().items()}
    print(json.dumps({"means": rtts, "drops": drops}))


main(*sys.argv[1:])
