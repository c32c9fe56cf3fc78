"""Guest script that runs TCP flows from h1 to h2 on each of several networks, and reads the counters of the ports."""

import json
import select
import socket
import struct
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.fidelity import measure_fidelity
from testbed.engines.mininet.namespaces import connect
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.run import FidelityConfig
from testbed.spec.serialisation import deserialise

DATA = bytes(1 << 20)
TIMEOUT = 10.0


def open_flow(net, index: int) -> tuple[socket.socket, socket.socket]:
    source, target = net.get("h1", "h2")
    return connect(source.namespace, target.namespace, (target.IP(), 5000 + index), TIMEOUT)


def saturate(net, plan: Plan, num_flows: int) -> dict:
    """Return the rate, drops and queue lengths of port a>b during two seconds, after two seconds of warm-up."""
    reader = PortCounterReader(net, plan)
    flows = [open_flow(net, index) for index in range(num_flows)]
    senders, receivers = zip(*flows, strict=True)
    buffer = bytearray(len(DATA))
    samples = []
    with ExitStack() as stack:
        for sock in senders + receivers:
            stack.enter_context(sock)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # discard unsent data
        for sock in receivers:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 100_000)
        next_sample = time.monotonic() + 2
        while len(samples) < 280:
            readable, writable, _ = select.select(receivers, senders, [], max(0.0, next_sample - time.monotonic()))
            for sock in writable:
                sock.send(DATA)
            for sock in readable:
                sock.recv_into(buffer, 0, socket.MSG_TRUNC)
            if time.monotonic() >= next_sample:
                samples.append((time.monotonic(), reader.read()["a>b"]))
                next_sample += 0.00713  # not a divisor of the RTT
    (start, first), (end, last) = samples[0], samples[-1]
    return {
        "rate": 8 * (last.bytes - first.bytes) / (end - start),
        "drops": last.drops - first.drops,
        "queues": [counters.backlog for _, counters in samples],
    }


def trace(net, plan: Plan, num_flows: int) -> list[list[str]]:
    """Return the ports that carried the data of each flow, which sends four separate segments."""
    reader = PortCounterReader(net, plan)
    paths = []
    before = reader.read()
    for index in range(num_flows):
        sender, receiver = open_flow(net, index)
        with sender, receiver:
            for _ in range(4):
                sender.send(DATA[:1400])
                time.sleep(0.1)
        after = reader.read()
        paths.append([port for port in after if after[port].bytes - before[port].bytes > 1400])
        before = after
    return paths


def self_test(net, plan: Plan, num_flows: int) -> dict:
    record, _ = measure_fidelity(net, plan, FidelityConfig(flows=num_flows), seed=0)
    return record


def main(path: str) -> None:
    measurements = {"saturate": saturate, "trace": trace, "self_test": self_test}
    raise_network_limits()
    results = {}
    for name, (measurement, content, num_flows) in json.loads(Path(path).read_text()).items():
        plan = deserialise(Plan, content)
        net = build_network(plan)
        apply_shaping(net, plan)
        results[name] = measurements[measurement](net, plan, num_flows)
        net.stop()
    print(json.dumps(results))


main(*sys.argv[1:])
