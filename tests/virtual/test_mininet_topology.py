"""Tests that an imported Mininet topology is emulated with the delays and bandwidths of its links."""

import json
import runpy
from contextlib import suppress
from itertools import product
from pathlib import Path

import pytest

from testbed.spec.importers.mininet.queues import Egress
from testbed.spec.importers.mininet.tc import TcError, TcTree
from testbed.spec.network.topology import load_topology
from tests.support.guest import SCRIPTS, RunInGuest, write_plan
from tests.support.orphans import ROOT

TOPOLOGY = """\
from mininet.topo import Topo

class Campus(Topo):
    def build(self):
        s1, s2, s3 = (self.addSwitch(name) for name in ("s1", "s2", "s3"))
        self.addLink(self.addHost("h1"), s1, bw=50, delay="1ms")
        self.addLink(self.addHost("h2"), s1, bw=50, delay="1ms")
        self.addLink(self.addHost("h3"), s1, bw=5, delay="10ms", max_queue_size=50)
        self.addLink(self.addHost("h4"), s3)
        self.addLink(s1, s2, delay="20ms", params1={"bw": 20}, params2={"bw": 8})
        self.addLink(s2, s3, delay=500)
"""
RTT_MS = {"h1 h2": 4, "h1 h3": 22, "h2 h3": 22, "h1 h4": 43, "h2 h4": 43, "h3 h4": 61}
MBIT_PER_S = {"h1 h2": 50, "h2 h1": 50, "h1 h3": 5, "h3 h1": 5, "h1 h4": 20, "h4 h1": 8}


@pytest.mark.slow
def test_rtt_and_goodput(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    (tmp_path / "topo.py").write_text(TOPOLOGY)
    network = load_topology(tmp_path / "topo.py").network
    result = run_in_guest(SCRIPTS / "measure_network.py", write_plan(tmp_path, network))
    assert len(result["trips"]) == 12
    for trip in result["trips"]:
        pair = " ".join(sorted((trip["source"], trip["target"])))
        assert 1e3 * trip["measured"] == pytest.approx(RTT_MS[pair], abs=0.1)
    goodputs = {f"{flow['source']} {flow['target']}": flow["measured"] for flow in result["flows"]}
    assert goodputs == pytest.approx({pair: 1e6 * rate * 1448 / 1514 for pair, rate in MBIT_PER_S.items()}, rel=0.01)


@pytest.mark.exhaustive
def test_tc_verbs_agree_with_the_kernel(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    netem = "netem delay 1ms"
    tbf = "tbf rate 1mbit burst 9k limit 90k"
    states = [
        [],
        [f"qdisc add dev lo root {netem}"],
        [f"qdisc add dev lo root handle 5: {tbf}"],
        [
            "qdisc add dev lo root handle 5: htb default 1",
            "class add dev lo parent 5: classid 5:1 htb rate 1mbit",
            f"qdisc add dev lo parent 5:1 handle 10: {netem}",
        ],
    ]
    words = (("add", "change", "replace"), ("root", "parent 5:1"), ("", "handle 5:", "handle 7:"), (netem, tbf))
    sequences = [[*state, "qdisc {} dev lo {} {} {}".format(*last)] for state, *last in product(states, *words)]
    (tmp_path / "commands.json").write_text(json.dumps(sequences))
    observed = run_in_guest(SCRIPTS / "apply_tc.py", str(tmp_path / "commands.json"))
    mismatches = []
    for commands, kinds in zip(sequences, observed, strict=True):
        tree = TcTree(Egress(), print)
        for command in commands:
            with suppress(TcError):
                tree.apply(command.split())
        expected = [kind for kind in kinds if kind != "noqueue"]
        if sorted(node.kind for handle, node in tree.nodes.items() if handle.endswith(":0")) != expected:
            mismatches.append(f"{commands} gives {expected}")
    assert not mismatches, "\n".join(mismatches)


@pytest.mark.exhaustive
def test_links_agree_with_stock_mininet_or_warn(kernel: Path, tmp_path: Path) -> None:
    """`benchmarks/stock_mininet.py` compares generated links, for longer."""
    benchmark = runpy.run_path(str(ROOT / "benchmarks" / "stock_mininet.py"))
    case = benchmark["Case"]
    cases = [
        case("core", {"bw": 100, "delay": "20ms", "max_queue_size": 100}),
        case("core", commands=("qdisc add root netem delay 20ms rate 5mbit",)),
        case("uplink", {"bw": 5, "delay": "10ms"}, keys={"backpressure": False}),
        case("uplink", {"bw": 5, "delay": "10ms"}),
        case("core", {"bw": 10, "delay": "50ms", "max_queue_size": 10}),
    ]
    results = benchmark["compare"](cases, tmp_path, duration=6)
    limited, netem, host, backpressure, starved = results
    assert limited.imported["goodput"] == pytest.approx(limited.stock["goodput"], rel=0.1)
    assert netem.imported["goodput"] == pytest.approx(netem.stock["goodput"], rel=0.1)
    assert not host.warned
    assert ("rtt", "lower") in backpressure.differences and ("goodput", "higher") in starved.differences
    for result in results:
        assert result.differences <= result.warned
