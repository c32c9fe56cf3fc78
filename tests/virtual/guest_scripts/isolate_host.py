"""Guest script that disconnects the first host twice and reports what its peers observe."""

import json
import socket
import sys
import time
from pathlib import Path

from testbed.engines.mininet.build import build_network, get_address
from testbed.engines.mininet.namespaces import connect, use_netns
from testbed.engines.mininet.outages import set_reachable
from testbed.engines.mininet.shaping import apply_shaping, verify
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise


def main(path: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    net = build_network(plan)
    apply_shaping(net, plan)
    lost, other, peer = (net[plan.hosts[index].name] for index in (0, 1, -1))

    def call(source, address):
        with use_netns(source.namespace):
            try:
                socket.create_connection((address, 9), timeout=10).close()
            except OSError as error:
                return type(error).__name__

    def read(sock):
        try:
            return sock.recv(100).decode()
        except BlockingIOError:
            return None

    def count_sent_packets():
        with use_netns(lost.namespace):
            return Path("/proc/thread-self/net/dev").read_text().splitlines()[-1].split()[10]

    near, far = connect(lost.namespace, peer.namespace, (get_address(peer), 7000), 10)
    outages = []
    for _ in range(2):
        time.sleep(1)
        set_reachable(net, lost.name, False)
        set_reachable(net, lost.name, False)
        before = count_sent_packets()
        near.send(b"out")
        far.send(b"in")
        calls = [call(peer, get_address(lost)), call(peer, get_address(other)), call(lost, "127.0.0.1")]
        during = {"calls": calls, "data": [read(near), read(far)], "silent": count_sent_packets() == before}
        set_reachable(net, lost.name, True)
        time.sleep(30)
        outages.append([during, {"call": call(peer, get_address(lost)), "data": [read(near), read(far)]}])
    verify(net, plan)
    net.stop()
    print(json.dumps(outages))


main(*sys.argv[1:])
