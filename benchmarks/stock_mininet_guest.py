"""Guest script of `stock_mininet.py`, which measures one TCP flow, or rounds of transfers, on each network."""

import json
import os
import random
import resource
import runpy
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from statistics import fmean
from typing import Any

from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.namespaces import connect, use_netns
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

WARMUP = 3
"""Seconds before the first ping."""
PING_INTERVAL = 0.2
MESSAGE_SIZE = 1_000_000
NUM_ROUNDS = 3
NUM_TRIALS = 4
MAX_START_DELAY = 1e-3
"""The order in which flows start decides which of them leave slow start early, so trials vary it."""
BYTES_RECEIVED = 128
"""Offset of `tcpi_bytes_received` in `struct tcp_info`."""


def repeat_in_child(transfer: Callable[[], int]) -> int:
    """Start a process that sends or receives until it is killed, and return its ID."""
    if pid := os.fork():
        return pid
    try:
        while transfer():
            pass
    finally:
        os._exit(0)


def ping(source: int, target: int, address: str, duration: int) -> list[float]:
    """Return the RTTs of UDP datagrams that are echoed between two namespaces within `duration` seconds."""
    with use_netns(source):
        client = socket.socket(type=socket.SOCK_DGRAM)
    with use_netns(target):
        server = socket.socket(type=socket.SOCK_DGRAM)
    rtts = []
    with client, server:
        server.bind((address, 5002))
        for _ in range(round(duration / PING_INTERVAL)):
            sent = time.monotonic()
            client.sendto(struct.pack("d", sent), server.getsockname())
            while ready := select.select([client, server], [], [], max(0, sent + PING_INTERVAL - time.monotonic()))[0]:
                if server in ready:
                    server.sendto(*server.recvfrom(8))
                if client in ready:
                    rtts.append(time.monotonic() - struct.unpack("d", client.recv(8))[0])
    return rtts


def measure(net: Any, source: int, target: int, duration: int) -> dict[str, float]:
    """Return the goodput in bit/s between two namespaces, and the mean RTT of concurrent pings in seconds."""
    address = net["h2"].IP()
    sender, receiver = connect(source, target, (address, 5001), 30)
    buffer = bytearray(1 << 20)
    for end in (sender, receiver):
        end.setblocking(True)
        end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    discard = socket.MSG_TRUNC | socket.MSG_WAITALL
    transfers = (lambda: sender.send(buffer), lambda: receiver.recv_into(buffer, 0, discard))
    children = list(map(repeat_in_child, transfers))
    start = time.monotonic()
    time.sleep(WARMUP)
    rtts = ping(source, target, address, duration - WARMUP)
    info = receiver.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    goodput = 8 * struct.unpack_from("Q", info, BYTES_RECEIVED)[0] / (time.monotonic() - start)
    for pid in children:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
    sender.close()
    receiver.close()
    net.stop()
    return {"goodput": goodput, "rtt": sum(rtts) / len(rtts)}


def receive_message(receiver: socket.socket) -> None:
    """Discard one message, in large pieces because every wake-up is slow in a guest."""
    remaining = MESSAGE_SIZE
    while remaining:
        receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, min(remaining, 2**15))
        select.select([receiver], [], [])
        remaining -= len(receiver.recv(min(remaining, 2**16)))


def send_message(sender: socket.socket, delay: float) -> None:
    """Send one message after `delay` seconds."""
    time.sleep(delay)
    sender.sendall(bytes(MESSAGE_SIZE))


def time_round(uplinks: list[tuple[socket.socket, socket.socket]], rng: random.Random) -> float:
    """Return the mean duration of the first rounds on new connections."""
    downlinks = [(receiver, sender) for sender, receiver in uplinks]
    for end, _ in uplinks + downlinks:
        end.setblocking(True)
    start = time.monotonic()
    with ThreadPoolExecutor(2 * len(uplinks)) as pool:
        for pairs in [downlinks, uplinks] * NUM_ROUNDS:
            tasks = [pool.submit(receive_message, receiver) for _, receiver in pairs]
            for sender, _ in pairs:
                pool.submit(send_message, sender, rng.uniform(0, MAX_START_DELAY))
            for task in tasks:
                task.result()
    return (time.monotonic() - start) / NUM_ROUNDS


def measure_rounds(net: Any, server: int, workers: list[int]) -> dict[str, float]:
    """Return the goodput of rounds in which h1 sends a message to every worker, and then receives one from each."""
    rng = random.Random(1)
    ports = count(5001)
    durations = []
    for _ in range(NUM_TRIALS):
        uplinks = [connect(worker, server, (net["h1"].IP(), next(ports)), 60) for worker in workers]
        durations.append(time_round(uplinks, rng))
    net.stop()
    duration = fmean(durations)
    goodput = 16 * MESSAGE_SIZE * len(workers) / duration
    return {"goodput": goodput, "round": duration, "fastest": min(durations), "slowest": max(durations)}


def measure_hosts(net: Any, namespaces: dict[str, int], duration: int) -> dict[str, float]:
    """Measure one flow from h1 if there is only one other host, and rounds otherwise."""
    first, *others = (namespaces[name] for name in sorted(namespaces))
    if len(others) == 1:
        return measure(net, first, others[0], duration)
    return measure_rounds(net, first, others)


def measure_script(path: str, duration: int) -> dict[str, float]:
    """Measure the network that a script starts in stock Mininet."""
    net = runpy.run_path(path, run_name="__main__")["net"]
    namespaces = {host.name: os.open(f"/proc/{host.pid}/ns/net", os.O_RDONLY) for host in net.hosts}
    return measure_hosts(net, namespaces, duration)


def measure_plan(plan: Plan, duration: int) -> dict[str, float]:
    """Measure one of the testbed's networks."""
    net = build_network(plan)
    apply_shaping(net, plan)
    return measure_hosts(net, {host.name: net[host.name].namespace for host in plan.hosts}, duration)


def main(path: str, duration: str) -> None:
    """Print the measurements of the scripts and plans in a JSON file."""
    # mnexec closes every possible descriptor, which takes seconds with the limit that Mininet sets.
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    vars(resource)["setrlimit"] = lambda *_: None
    for item in json.loads(Path(path).read_text()):
        if isinstance(item, str):
            result = measure_script(item, int(duration))
        else:
            result = measure_plan(deserialise(Plan, item), int(duration))
        print(f"\n{json.dumps(result)}", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
