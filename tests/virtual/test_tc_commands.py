"""Tests that the output of `testbed network show --tc`, run by the real tc, gives the testbed's qdiscs."""

import re
from pathlib import Path

import pytest

from testbed.spec.network.topology import load_topology
from tests.support.cli import run_cli
from tests.support.guest import SCRIPTS, RunInGuest, write_plan

pytestmark = pytest.mark.exhaustive

NETWORK = """
sites:
  a: {hosts: [w1], lan: {bandwidth: 1 Gbit/s, delay: 1 ms}}
  b: {hosts: [w2], processing: {throughput: 15 Mbit/s}}
  c: {hosts: [w3]}
links:
  - between: [a, b]
    forward: {bandwidth: 20 Mbit/s, delay: 20 ms, jitter: 2 ms, loss: 0.1%, qdisc: red}
    backward: {bandwidth: 50 Mbit/s, delay: 5 ms, qdisc: red, ecn: true}
  - between: [a, c]
    forward: {bandwidth: 10 Mbit/s, delay: 10 ms, qdisc: fq_codel, connection_bandwidth: 8 Mbit/s}
    backward: {bandwidth: 64 kbit/s, delay: 10 ms, qdisc: fq_codel, ecn: true}
  - between: [b, c]
    forward: {bandwidth: 100 Mbit/s, delay: 30 ms, ecn: 30 kB}
    backward: {bandwidth: 40 Gbit/s, delay: 250 us, queue: 1 MB}
server: w1
"""
BURST = re.compile(r"burst (\d+)b")


def normalise(line: str) -> str:
    """Remove what tc cannot set: RED's unused limit, its lookup scales, and a weight of 1."""
    if line.startswith("qdisc red"):
        line = re.sub(r"(limit|Plog|Scell_log) \w+", "", line).replace("ewma 0", "ewma 1")
    return BURST.sub("", line)


def test_printed_commands_build_the_same_qdiscs(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    (tmp_path / "wan.yaml").write_text(NETWORK)
    result = run_cli(tmp_path, "network", "show", "wan.yaml", "--tc")
    assert result.returncode == 0, result.stderr
    assert not (tmp_path / "results").exists()
    for text in ("delay 20ms 2ms distribution normal loss 0.1%", "rate 64kbit", "ecn nodrop", "mirred", "maxrate"):
        assert text in result.stdout
    script = tmp_path / "shape.sh"
    script.write_text(result.stdout)
    plan = write_plan(tmp_path, load_topology(tmp_path / "wan.yaml").network)
    expected, actual = run_in_guest(SCRIPTS / "compare_tc.py", plan, str(script))
    assert len(expected) >= result.stdout.count("\ntc ")
    for ours, theirs in zip(expected, actual, strict=True):
        assert normalise(theirs) == normalise(ours)
        bursts = [int(size) for size in BURST.findall(ours)]
        # tc rounds a burst of at least 10 us down to microseconds.
        assert [int(size) for size in BURST.findall(theirs)] == pytest.approx(bursts, rel=0.12)
