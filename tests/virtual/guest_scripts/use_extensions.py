"""Exercise the guest kernel's shared zeros and system call batches."""

import ctypes
import errno
import json
import mmap
import os
import re
import time
from pathlib import Path

from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.namespaces import connect
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan_network
from testbed.system.padding import ZEROS, make_padding
from testbed.system.syscall_batch import READ, WRITE, SyscallBatch

NUM_HOSTS = 30
"""Hosts at one site. The dump of their router's qdiscs takes several datagrams."""
MB = 1_000_000


def get_free_memory():
    """Return MemFree plus the pages on the per-CPU free lists, which it omits."""
    num_cached = sum(map(int, re.findall(r"count: +(\d+)", Path("/proc/zoneinfo").read_text())))
    return (
        1024 * int(Path("/proc/meminfo").read_text().partition("MemFree:")[2].split()[0]) + mmap.PAGESIZE * num_cached
    )


def open_connection(port):
    ends = connect(net.get("h0").namespace, net.get("far").namespace, (net.get("far").IP(), port), 10)
    for end in ends:
        end.settimeout(10)
    return ends


def transfers_intact(buffers, expected):
    sender, receiver = open_connection(5000)
    with sender, receiver, receiver.makefile("rb") as stream:
        assert sender.sendmsg(buffers) == len(expected)
        return stream.read(len(expected)) == expected


def measure_queued_memory(buffers):
    sender, receiver = open_connection(5001 + len(buffers))
    with sender, receiver:
        before = get_free_memory()
        assert sender.sendmsg(buffers) == 50 * MB
        return (before - get_free_memory()) / MB


def run_batches():
    source, sink = os.pipe()
    text, copy = ctypes.create_string_buffer(b"hello"), ctypes.create_string_buffer(8)
    write, read = (WRITE, sink, ctypes.addressof(text), 5), (READ, source, ctypes.addressof(copy), 8)
    batch = SyscallBatch([write, (READ, 999), read])
    batch.run()
    try:
        SyscallBatch([(57,)]).run()  # fork
    except OSError as error:
        return [*batch.results, copy.value.decode(), errno.errorcode[error.errno]]
    return None


fast, lan = Channel(1e9, 0.001), Channel(1e9, 1e-5)
hosts = tuple(f"h{index}" for index in range(NUM_HOSTS))
sites = (Site("a", hosts, lan), Site("b", ("far",)))
plan = plan_network(Network("test", sites, (Link("a", "b", fast, fast),), hosts), Tcp(buffer=100 * MB))
raise_network_limits()
net = build_network(plan)
apply_shaping(net, plan)

written = mmap.mmap(-1, MB, flags=mmap.MAP_PRIVATE)
written[MB // 2] = 7
mixed = [b"head", b"", ZEROS[:300_001], b"middle", written, *[ZEROS[:1], b"x"] * 40, ZEROS[5:15]]
expected = b"head" + bytes(300_001) + b"middle" + bytes(MB // 2) + b"\7" + bytes(MB // 2 - 1) + b"\0x" * 40 + bytes(10)
result = {"intact": transfers_intact(mixed, expected), "batch": run_batches()}

time.sleep(1)  # until the connection has closed
batched = PortCounterReader(net, plan)
SyscallBatch.supported = False
plain = PortCounterReader(net, plan)
result["counters_agree"] = batched.read() == batched.read() == plain.read()
result["wan_bytes"] = batched.read()["a>b"].bytes
result["padding_mb"] = measure_queued_memory(make_padding(50 * MB))
result["data_mb"] = measure_queued_memory([b"x" * MB] * 50)
print(json.dumps(result))
