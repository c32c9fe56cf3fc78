"""Tests of user programs on the live engine: overlap of computation and communication, outages and NAT."""

import statistics
from pathlib import Path

import pytest

from testbed.record import load_results
from testbed.record.tables import EXIT_CODE
from tests.support.cli import VENV_PATH, run_cli

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 40 Mbit/s, rtt: 0 ms}}
compute: {step: 400 ms}
programs: {overlapping: python train.py ddp, sequential: python train.py}
horizon: {time: 30 s, target: 99%}
"""
TRAIN = """
import json, sys, time, torch, torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel
dist.init_process_group("gloo")
model = torch.nn.Sequential(*[torch.nn.Linear(300, 300) for _ in range(8)])
trained = DistributedDataParallel(model, bucket_cap_mb=0.4) if "ddp" in sys.argv else model
for step in range(9):
    start = time.monotonic()
    trained(torch.randn(8, 300)).square().mean().backward()
    if trained is model:
        dist.all_reduce(torch.cat([param.grad.flatten() for param in model.parameters()]))
    if dist.get_rank() == 0:
        print("metric:", json.dumps({"step_time": time.monotonic() - start}))
"""


def test_step_time_matches_virtual_engine(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "train.py").write_text(TRAIN)
    seconds = {}
    for engine, name in (("virtual", "x"), ("live", "x-live")):
        result = run_cli(tmp_path, "run", "x.yaml", "--engine", engine, PATH=VENV_PATH)
        assert result.returncode == 0, result.stderr
        notes = load_results(tmp_path / "results", name).notes
        durations = notes[notes["name"] == "step_time"].groupby("algorithm")["value"]
        seconds[engine] = durations.apply(statistics.median).to_dict()
    # Sending 2.9 MB at 40 Mbit/s takes 0.6 s. It starts after the 0.4 s step, or after a third of it with overlap.
    assert seconds["virtual"] == {"overlapping": pytest.approx(0.8, abs=0.1), "sequential": pytest.approx(1.0, abs=0.1)}
    assert seconds["live"] == pytest.approx(seconds["virtual"], rel=0.12)  # allow for a busy machine


OUTAGES = """
network:
  sites: {hub: {hosts: [server, w1, w2]}, clinic: {hosts: [w3], nat: {idle_timeout: 1 s}}}
  links: [{between: [hub, clinic], bandwidth: 4 Mbit/s, rtt: 0 ms}]
  server: server
failures:
  w1: [{at: 1 s, duration: 1 s}, {at: 3 s, duration: 1 s, kind: silent}]
  w2: [{joins: 1 s}, {at: 2 s, duration: 2 s, kind: pause}]
programs:
  p:
    - {run: testbed-charge --seconds 4, on: [w1, w2]}
    - {run: python -S nat.py, on: [server, w3]}
horizon: {time: 120 s, target: 80%}
"""
NAT = """
import socket, time
if socket.gethostname() == "server":
    sock, (address, _) = socket.create_server(("", 7000)).accept()
    print("called from", address)
    time.sleep(3)
    sock.send(b".")
else:
    while (sock := socket.socket()).connect_ex(("server", 7000)):
        time.sleep(0.1)
    sock.settimeout(5)
    try:
        sock.recv(1)
    except TimeoutError:
        print("expired")
"""


def test_outages_and_nat(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(OUTAGES)
    (tmp_path / "nat.py").write_text(NAT)
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", "live", "--keep-going", PATH=VENV_PATH)
    assert result.returncode == 0, result.stdout + result.stderr
    output = (tmp_path / "results/x-live/p/seed=1/output.txt").read_text()
    assert "called from 10.1.255.254" in output and "expired" in output
    notes = load_results(tmp_path / "results", "x-live").notes
    exits = notes[notes["name"] == EXIT_CODE].set_index("node")["time"]
    # Lower bounds hold under any load: w1 starts its 4 s step anew at 4 s, and w2 has 3 s left after its pause.
    assert exits["w1 testbed-charge"] > 7.9 and exits["w2 testbed-charge"] > 6.9
