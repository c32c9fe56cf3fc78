"""Guest script that sends 130 datagrams through a capture with room for 100."""

import json
import socket
import sys
import time
from pathlib import Path

from testbed.engines.emulated.status import RESULTS_DIR
from testbed.engines.mininet import capture
from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.namespaces import use_netns
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

net = build_network(deserialise(Plan, json.loads(Path(sys.argv[1]).read_text())))
vars(capture)["MAX_PACKETS"] = 100
recorder = capture.PacketRecorder(net, [{"file": "full.pcap", "node": "w1", "interface": "w1-eth0"}])
address = (net["w2"].IP(), 9000)
with use_netns(net["w2"].namespace):
    receiver = socket.socket(type=socket.SOCK_DGRAM)
    receiver.bind(address)
with use_netns(net["w1"].namespace), socket.socket(type=socket.SOCK_DGRAM) as sender:
    for _ in range(130):
        sender.sendto(bytes(200), address)
recorder.save(RESULTS_DIR, time.monotonic())
print("{}")
