"""Guest script that exhausts each shared resource in turn and reports the monitor's non-zero counters."""

import json
import socket
import time
from contextlib import closing, suppress
from pathlib import Path

from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.namespaces import connect, use_netns
from testbed.engines.mininet.shared_resources import ResourceMonitor
from testbed.network.model import Channel, Tcp
from testbed.network.planner import plan_network
from testbed.network.presets import star

assert "time-travel=" in Path("/proc/cmdline").read_text(), "changes global limits, so it runs only in a guest"
net = build_network(plan_network(star([(Channel(), Channel())]), Tcp(), ()))
worker, server = net["w1"], net["server"]


def send_broadcasts() -> None:
    """Send three datagrams to an address that has no permanent neighbour entry."""
    with use_netns(worker.namespace), socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        for _ in range(3):
            with suppress(OSError):
                sock.sendto(b"x", ("<broadcast>", 9))


def send_burst() -> None:
    """Send twenty segments in one call. That exceeds the interface's GSO limit, so they enter the backlog singly."""
    udp_segment = 103
    with use_netns(server.namespace):
        receiver = socket.socket(type=socket.SOCK_DGRAM)
        receiver.bind((server.IP(), 9))
    with receiver, use_netns(worker.namespace), socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_UDP, udp_segment, 100)
        sock.sendto(bytes(2000), (server.IP(), 9))


def fill_socket() -> None:
    sender, receiver = connect(worker.namespace, server.namespace, (server.IP(), 5000), 5)
    with sender, receiver:
        sender.send(bytes(4_000_000))


SCENARIOS = {
    "within limits": ("ipv4/tcp_mem", "10000 10000 20000", fill_socket),
    "backlog": ("core/netdev_max_backlog", "0", send_burst),
    "neighbours": ("ipv4/neigh/default/gc_thresh3", "0", send_broadcasts),
    "tcp_mem": ("ipv4/tcp_mem", "100 100 20000", fill_socket),  # last, because the pressure flag stays set
}
results = {}
for name, (key, value, act) in SCENARIOS.items():
    time.sleep(1)  # lets the packets of the previous scenario drain
    setting = Path("/proc/sys/net", key)
    previous = setting.read_text()
    setting.write_text(value)
    with closing(ResourceMonitor(net)) as monitor:
        act()
        monitor.sample(final=True)
    results[name] = {counter: count for counter, count in monitor.get_counters().items() if count != 0}
    setting.write_text(previous)
print(json.dumps(results))
