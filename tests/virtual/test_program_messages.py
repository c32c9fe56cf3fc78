"""The time of a program's lone messages, against bounds that follow from the frames on the wire."""

import json
import math
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cli import run_cli

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("kernel")]

SIZES = [100, 1000, 2800, 9000, 14_000]
LONE = """
import json, socket, struct, sys, threading, time
sizes = json.loads(sys.argv[2])
def serve(sock):
    for size in sizes:
        sock.recv(size, socket.MSG_WAITALL)
        sock.sendall(struct.pack("d", time.time()))
if sys.argv[1] == "server":
    listener = socket.create_server(("", 9000))
    while True:
        threading.Thread(target=serve, args=(listener.accept()[0],)).start()
sock = socket.create_connection(("server", 9000))
sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
times = []
for size in sizes:
    time.sleep(2)
    start = time.time()
    sock.sendall(bytes(size))
    times.append(struct.unpack("d", sock.recv(8))[0] - start)
print(json.dumps([sys.argv[1], times]))
"""


def count_wire_bits(size: int) -> int:
    return 8 * (size + 66 * math.ceil(size / 1448))


def time_messages(directory: Path, network: dict, sizes: list[int]) -> dict[str, list[float]]:
    """Return the seconds that each worker's messages to the server took."""
    command = f"python -S lone.py {{host}} '{json.dumps(sizes)}'"
    programs = [{"run": command, "on": "server", "service": True}, {"run": command, "after": "1 s"}]
    network |= {"server": "server", "tcp": {"slow_start_after_idle": False}}
    (directory / "lone.py").write_text(LONE)
    (directory / "x.yaml").write_text(json.dumps({"network": network, "programs": programs}))
    result = run_cli(directory, "exec", "x.yaml")
    assert result.returncode == 0, result.stdout + result.stderr
    return dict(map(json.loads, re.findall(r'\[".*', result.stdout)))


def test_lone_message_takes_its_transmission_time(tmp_path):
    # The rates in Mbit/s of the links from each worker to the server, each with a delay of 1 ms.
    paths = {"w1": [0.1], "w2": [1], "w3": [10], "w4": [20], "w5": [70], "w6": [200], "w7": [1, 1, 1], "w8": [30, 30]}
    sites = {"hub": {"hosts": ["server"]}}
    links = []
    for worker, rates in paths.items():
        names = [f"{worker}-{hop}" for hop in range(len(rates))]
        sites |= {name: {"hosts": [worker] if name == names[0] else []} for name in names}
        for a, b, rate in zip(names, [*names[1:], "hub"], rates, strict=True):
            links.append({"between": [a, b], "bandwidth": f"{rate} Mbit/s", "delay": "1 ms"})
    sites["lan"] = {"hosts": ["w9"], "lan": {"bandwidth": "2 Mbit/s", "delay": "1 ms"}}
    links.append({"between": ["lan", "hub"], "bandwidth": "10 Gbit/s", "delay": "0 ms"})
    paths["w9"] = [2]

    times = time_messages(tmp_path, {"sites": sites, "links": links}, SIZES)
    assert times.keys() == paths.keys()
    for worker, rates in paths.items():
        rate = rates[0] * 1e6
        for size, time in zip(SIZES, times[worker], strict=True):
            further_frames = (len(rates) - 1) * count_wire_bits(min(size, 1448))
            expected = 1e-3 * len(rates) + (count_wire_bits(size) + further_frames) / rate
            assert time == pytest.approx(expected, abs=1e-4 if rate <= 10e6 else 2e-3), (worker, size)


def test_transmission_time_follows_events_without_a_stall(tmp_path):
    # The messages start after about 3, 5 and 7.3 s. At 20 kbit/s, the last has two frames of 0.6 s each.
    changes = {4: "100 kbit/s", 7: "20 kbit/s", 7.5: "5 Mbit/s"}
    events = [{"at": f"{at} s", "site": "hub", "bandwidth": rate} for at, rate in changes.items()]
    network = {
        "sites": {"hub": {"hosts": ["server"], "lan": {"bandwidth": "10 Gbit/s"}}, "edge": {"hosts": ["w1"]}},
        "links": [{"between": ["edge", "hub"], "bandwidth": "5 Mbit/s", "delay": "1 ms"}],
        "events": events,
    }
    first, second, third = time_messages(tmp_path, network, [2896] * 3)["w1"]
    assert first == pytest.approx(1e-3 + count_wire_bits(2896) / 5e6, abs=1e-4)
    assert second == pytest.approx(1e-3 + count_wire_bits(2896) / 100e3, abs=1e-4)
    start = 7 + first + second
    assert start + third == pytest.approx(7.5, abs=0.05)


def test_ping_in_the_mininet_cli_takes_its_transmission_time(tmp_path):
    (tmp_path / "net.yaml").write_text("{preset: star, workers: 1, links: {bandwidth: 1 Mbit/s, rtt: 10 ms}}")
    command = [sys.executable, "-m", "testbed", "mininet", "net.yaml"]
    ping = "w1 ping -c 1 -s 1458 server"
    result = subprocess.run(command, input=ping, cwd=tmp_path, capture_output=True, text=True, check=True)
    (milliseconds,) = re.findall(r"time=(\S+) ms", result.stdout)
    assert float(milliseconds) == pytest.approx(10 + 2 * 8 * 1500 / 1e3, abs=0.1)
