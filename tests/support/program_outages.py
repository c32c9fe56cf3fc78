"""An experiment in which programs meet every kind of outage and NAT."""

import re
from collections import defaultdict
from pathlib import Path

import pytest

from testbed.record.host_usage import USAGE_NOTES
from testbed.record.results import load
from tests.support.cli import VENV_PATH, run_without_report

EXPERIMENT = """
network:
  sites:
    hub: {hosts: [server, crash, silent, pause, late]}
    clinic: {hosts: [private, neighbour], nat: {idle_timeout: 2 s}}
  links: [{between: [hub, clinic], bandwidth: 4 Mbit/s, rtt: 0 ms}]
  server: server
  traffic: [{between: [private, crash], bandwidth: 1 Mbit/s}, {between: [server, private], bandwidth: 1 Mbit/s}]
compute: {step: 1 s}
failures:
  crash: [{at: 2.5 s, duration: 1 s}, {at: 5 s, duration: 1 s}]
  silent: {at: 2.5 s, duration: 2 s, kind: silent}
  pause: [{at: 2.5 s, duration: 2 s, kind: pause}, {at: 5.5 s, duration: 1 s, kind: pause}]
  late: {joins: 3 s}
programs:
  p:
    - {run: python -S p.py server, on: [server, private], service: true}
    - {run: python -S p.py worker, on: [crash, silent, pause, late], after: 1 s}
    - {run: python -S p.py private, on: private}
    - {run: python -S p.py caller, on: [server, neighbour]}
horizon: {time: 30 s, target: 80%}
"""
PROGRAM = """
import os, socket, sys, threading, time

def say(text):
    os.write(1, f"{text}\\n".encode())

def serve(sock, address):
    name = sock.recv(100).decode()
    if name == "private":
        say(f"private calls from {address[0].removeprefix('::ffff:')}")
    try:
        sock.send(b".")
        while sock.recv(100):
            sock.send(b".")
        say(f"{name} closed")
    except OSError as error:
        say(f"{name} {type(error).__name__}")

def call(host):
    sock = socket.create_connection((host, 7000), timeout=1)
    assert echo(sock, socket.gethostname())
    return sock

def echo(sock, text="?"):
    sock.send(text.encode())
    try:
        return sock.recv(1) == b"."
    except TimeoutError:
        return False

def try_call(host):
    try:
        call(host).close()
        say(f"{host} answers")
    except OSError as error:
        say(f"{host} {type(error).__name__}")

if sys.argv[1] == "server":
    listener = socket.create_server(("", 7000))
    while True:
        threading.Thread(target=serve, args=listener.accept()).start()
elif sys.argv[1] == "worker":
    import testbed_compute
    say("start")
    sock = call("server")
    for step in (1, 2, 3):
        testbed_compute.charge()
        say(f"step {step}")
elif sys.argv[1] == "private":
    idle, busy = call("server"), call("server")
    for _ in range(3):
        time.sleep(1)
        assert echo(busy)
    say(f"idle {echo(idle)}, new {echo(call('server'))}")
else:
    try_call("private")
    if socket.gethostname() == "server":
        time.sleep(0.75)
        for host in ("crash", "pause", "silent"):
            try_call(host)
"""


def run_outages(directory: Path, engine: str) -> dict[str, list[tuple[float, str]]]:
    """Run the experiment, and return the time and text of each line of output by host."""
    (directory / "x.yaml").write_text(EXPERIMENT)
    (directory / "p.py").write_text(PROGRAM)
    result = run_without_report(directory, "x.yaml", "--engine", engine, PATH=VENV_PATH)
    assert result.returncode == 0, result.stdout + result.stderr
    (output,) = directory.glob("results/*/p/seed=1/output.txt")
    lines = defaultdict(list)
    for time, host, text in re.findall(r"(\S+) (\w+) .*\| (.+)", output.read_text()):
        lines[host].append((float(time), text))
    return lines


def check_outages(directory: Path, lines: dict[str, list[tuple[float, str]]], tolerance: float) -> None:
    """Assert what follows from the schedule, given that workers start at 1 s and that a step takes 1 s."""
    expected = {
        "crash": [1, 2, 3.5, 4.5, 6, 7, 8, 9],  # the second step of the first two attempts is interrupted
        "silent": [1, 2, 4.5, 5.5, 6.5, 7.5],
        "pause": [1, 2, 5, 7],  # each pause interrupts a step half-way
        "late": [3, 4, 5, 6],
    }
    for host, times in expected.items():
        assert [time for time, _ in lines[host]] == pytest.approx(times, abs=tolerance), host
    resets = [(time, text) for time, text in lines["server"] if text.endswith("ResetError")]
    assert resets == [(pytest.approx(time, abs=tolerance), "crash ConnectionResetError") for time in (2.5, 5)]
    server = [text for _, text in lines["server"]]
    assert server.count("silent closed") == 1  # the server never learns about the connection of the lost process
    assert {"crash ConnectionRefusedError", "pause ConnectionRefusedError", "silent TimeoutError"} <= set(server)
    (root,) = (path.parents[1] for path in directory.glob("results/*/p/seed=1"))
    results = load(root)
    spans = results.spans[results.spans["node"] == "pause"][["start", "end"]].to_numpy().ravel()
    assert spans == pytest.approx([1, 2, 2, 2.5, 4.5, 5, 5, 5.5, 6.5, 7], abs=tolerance)
    notes = results.notes[results.notes["node"] == "pause"].set_index("name")["value"]
    assert [notes[USAGE_NOTES[name]] for name in ("steps", "seconds")] == pytest.approx([3, 3])


def check_nat(lines: dict[str, list[tuple[float, str]]]) -> None:
    """Assert that the private host can call but cannot be called, and that its idle connection has expired."""
    assert {"private calls from 10.1.255.254", "private TimeoutError"} <= {text for _, text in lines["server"]}
    assert [text for _, text in lines["neighbour"]] == ["private answers"]
    assert lines["private"][-1][1] == "idle False, new True"
