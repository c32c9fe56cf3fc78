"""The fixed cost of a message for unmodified programs, with times derived from the network."""

import json
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

from testbed.record.results import load
from tests.support.cli import run_cli, run_without_report

pytestmark = pytest.mark.exhaustive

PROGRAM = Path(__file__).parents[1] / "support" / "programs" / "message_timing.py"
LATENCY = 0.010
"""One-way delay between two workers."""


def write_experiment(root: Path, cost: float, links: str, tcp: str = "{}", extra: str = "") -> None:
    keys = f"links: {{{links}, rtt: 10 ms}}, processing: {{per_message: {cost} s}}"
    (root / "x.yaml").write_text(f"network: {{preset: star, workers: 2, {keys}, tcp: {tcp}}}\n{extra}")


def execute(root: Path, *command: str) -> str:
    result = run_cli(root, "exec", "x.yaml", *command)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def time_messages(root: Path, cost: float, loss: str = "0%") -> dict[str, Any]:
    write_experiment(root, cost, f"bandwidth: 1 Gbit/s, loss: {loss}")
    output = execute(root, "--", sys.executable, str(PROGRAM))
    return dict(json.loads(output[output.index("{") :]))


@pytest.mark.parametrize("cost", [0.008, 0.5])  # the second exceeds TCP's timers
def test_each_write_pays_once_and_runs_repeat(tmp_path: Path, kernel: Path, cost: float) -> None:
    times, one_way = time_messages(tmp_path, cost), LATENCY + cost
    for name in ("round_trip", "after_bulk", "sendfile", "shutdown"):
        assert times[name] == pytest.approx(2 * one_way, abs=1e-4), name
    assert times["parallel"] == pytest.approx([one_way] * 2, abs=1e-4)
    for name in ("spaced", "dense"):  # writes within 1/32 of the cost leave together
        assert one_way - cost / 32 <= times[name][0] and times[name][1] == pytest.approx(one_way, abs=1e-4), name
    assert times["rtt"] == pytest.approx(2 * LATENCY, abs=1e-4)
    assert max(times["call"], *times["local"]) < 1e-4
    if cost == 0.008:
        assert time_messages(tmp_path, cost) == times


@pytest.mark.skipif(not shutil.which("iperf3"), reason="iperf3 is not installed")
@pytest.mark.parametrize(
    ("tcp", "options"), [("{}", ""), ("{buffer: default}", ""), ("{congestion: bbr}", ""), ("{}", "-w 32K")]
)
def test_bulk_stream_keeps_its_goodput(tmp_path: Path, kernel: Path, tcp: str, options: str) -> None:
    """The cost exceeds the RTT, so a stream that paid for every buffer would lose most of its goodput."""
    client = f"{{run: iperf3 -c w2 -t 3 -O 1 -J {options}, on: w1, after: 1 s}}"
    programs = f"[{{run: iperf3 -s -1 --logfile /dev/null, on: w2}}, {client}]"
    goodputs = []
    for cost in (0.0, 0.05):
        write_experiment(tmp_path, cost, "bandwidth: 50 Mbit/s", tcp, f"programs: {programs}")
        report = json.loads("".join(line.partition("| ")[2] for line in execute(tmp_path).splitlines()))
        goodputs.append(report["end"]["sum_received"]["bits_per_second"])
    assert goodputs[1] == pytest.approx(goodputs[0], rel=0.03)
    if not options:  # otherwise, the buffers are the bottleneck
        assert goodputs[1] == pytest.approx(50e6 * 1448 / 1514, rel=0.05)


def test_lossy_path_delivers_every_message_no_sooner(tmp_path: Path, kernel: Path) -> None:
    times = time_messages(tmp_path, 0.008, loss="1%")
    assert min(times[name][0] for name in ("spaced", "dense", "parallel")) >= LATENCY + 0.008 * 31 / 32


def test_probes_and_background_traffic_do_not_pay(tmp_path: Path, kernel: Path) -> None:
    """The cost exceeds the length of the run, so traffic that paid it would never leave."""
    (tmp_path / "x.yaml").write_text("""
network:
  preset: star
  workers: 2
  links: {bandwidth: 4 Mbit/s, rtt: 10 ms}
  processing: {per_message: 60 s}
  traffic: [{between: [w1, server], bandwidth: 2 Mbit/s}]
programs: {idle: [{run: sleep 5, on: w2}]}
horizon: {time: 20 s, target: 80%}
""")
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stdout + result.stderr
    links = load(tmp_path / "results/x").links
    assert links[links["port"] == "site1>hub"]["bytes"].max() == pytest.approx(5 * 2e6 / 8 * 1514 / 1448, rel=0.05)
