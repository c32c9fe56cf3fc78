"""Tests that background traffic and failures apply to programs."""

import re
from pathlib import Path

import pytest

from testbed.record.results import load
from tests.support.cli import run_cli, run_without_report
from tests.support.program_outages import check_nat, check_outages, run_outages

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network:
  preset: star
  workers: 3
  links: {bandwidth: 4 Mbit/s, rtt: 10 ms}
  traffic: [{between: [w1, server], bandwidth: 2 Mbit/s}]
failures: {w2: 2.5 s, w3: {at: 1.5 s, duration: 2 s}}
programs:
  beat:
    - {run: sh beat.sh, on: [w1, w2, w3]}
    - {run: echo late, on: [w2, w3], after: 3 s}
horizon: {time: 20 s, target: 80%}
"""
BEAT = """
setsid sh -c 'sleep 3.2; echo daemon' &
for second in 1 2 3 4; do sleep 1; echo $second; done
"""


def test_traffic_and_failures_apply(tmp_path: Path, kernel: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "beat.sh").write_text(BEAT)
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stdout + result.stderr
    output = (tmp_path / "results/x/beat/seed=1/output.txt").read_text()
    lines = {
        host: sorted((round(float(time), 1), text) for time, text in re.findall(rf"(\S+) {host} .*\| (.+)", output))
        for host in ("w1", "w2", "w3")
    }
    assert lines["w1"] == [(1, "1"), (2, "2"), (3, "3"), (3.2, "daemon"), (4, "4")]
    assert lines["w2"] == [(1, "1"), (2, "2")]
    assert lines["w3"] == [(1, "1"), (3.5, "late"), (4.5, "1"), (5.5, "2"), (6.5, "3"), (6.7, "daemon"), (7.5, "4")]
    results = load(tmp_path / "results/x")
    sent = results.links[results.links["port"] == "site1>hub"]["bytes"].max()
    assert sent == pytest.approx(7.5 * 2e6 / 8 * 1514 / 1448, rel=0.05)
    assert results.notes[results.notes["name"] == "steps charged"]["value"].tolist() == [0, 0, 0]


def test_every_kind_of_outage_and_nat(tmp_path: Path, kernel: Path) -> None:
    lines = run_outages(tmp_path, "virtual")
    check_outages(tmp_path, lines, tolerance=0.005)
    check_nat(lines)
    # Background traffic passes the NAT in both directions, and continues while the programs of its target crash.
    links = load(tmp_path / "results/x").links
    for port in ("hub>clinic", "clinic>hub"):
        assert links[links["port"] == port]["bytes"].max() == pytest.approx(9 * 1e6 / 8 * 1514 / 1448, rel=0.1)


def test_ssh_learns_of_outages_no_sooner_than_the_network(tmp_path: Path, kernel: Path) -> None:
    (tmp_path / "x.yaml").write_text("""
network: {preset: star, workers: 4, links: {bandwidth: 4 Mbit/s, rtt: 10 ms}}
failures: {w2: {at: 1 s, duration: 3 s, kind: silent}, w3: {joins: 2 s}, w4: {at: 4.5 s, duration: 2 s, kind: pause}}
programs: [{run: sh launch.sh, on: w1, env: {NAP: 2}}]
""")
    script = "ssh w3 true; echo absent $?; ssh w2 sleep $NAP; echo lost $?; sleep 1; ssh w4 hostname"
    (tmp_path / "launch.sh").write_text(script)
    result = run_cli(tmp_path, "exec", "x.yaml")
    assert result.stdout.splitlines() == ["absent 255", "lost 137", "w4"], result.stderr
    assert float(re.findall(r"finished in (\S+) s", result.stderr)[0]) == pytest.approx(6.55, abs=0.06)
    assert "w3 was absent until 2 s as scheduled; w2 became unreachable at 1 s for 3 s as scheduled" in result.stderr
