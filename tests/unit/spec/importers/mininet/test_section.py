"""Tests of networks that are read from Mininet topologies."""

import math
from pathlib import Path
from textwrap import dedent, indent
from typing import Any

import pytest

from testbed.analysis.text.environment import describe_network
from testbed.network.model import Channel
from testbed.network.routes import compute_rtt, get_bottleneck_rate
from testbed.spec.importers.mininet import topo as mininet_topo
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.parsing.diagnostics import SpecError
from testbed.tools.studies.advice import build_sections
from tests.support.cli import run_cli, run_without_report

pytestmark = pytest.mark.exhaustive

HEADER = """\
from functools import partial
from mininet.link import Link, TCIntf, TCLink
from mininet.net import Mininet
from mininet.node import Node
from mininet.topo import LinearTopo, SingleSwitchTopo, Topo
"""
DUMBBELL = """
class Dumbbell(Topo):
    def build(self, n=2, **options):
        for switch in ("s1", "s2"):
            self.addSwitch(switch)
        for i in range(2 * n):
            self.addLink(self.addHost(f"h{i + 1}"), f"s{i // n + 1}", bw=100, delay="1ms")
        self.addLink("s1", "s2", **options)
"""
EXPERIMENT = """\
network: {use: ./topo.py}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [fedavg, allreduce]
horizon: {time: 1 s, evaluate_every: 1 s, target: 50%}
engine: sim
"""


@pytest.fixture(autouse=True)
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def load(source: str, suffix: str = "", **keys: Any) -> Topology:
    Path("topo.py").write_text(HEADER + dedent(source))
    return load_topology(Path(f"topo.py{suffix}"), keys)


def define(links: str) -> str:
    """Return a class whose `link` calls `addLink` after adding unknown nodes, of which `s1` to `s9` are switches."""
    header = """
    class T(Topo):
        def link(self, a, b, **options):
            for node in {a, b} - set(self.nodes()):
                (self.addSwitch if node[0] == "s" else self.addHost)(node)
            self.addLink(a, b, **options)

        def build(self):
            link = self.link
    """
    return dedent(header) + indent(dedent(links), " " * 8)


def get_notes(topology: Topology) -> str:
    return "\n".join(topology.format_imports())


def get_error(source: str, suffix: str = "", **keys: Any) -> str:
    with pytest.raises(SpecError) as error:
        load(source, suffix, **keys)
    assert len(error.value.diagnostics) == 1
    return str(error.value)


def test_switches_are_sites_and_host_links_are_lans() -> None:
    network = load(DUMBBELL, ",bw=10,delay=20ms,loss=0.5").network
    lan = Channel(100e6, 0.001)
    assert [(s.name, s.hosts, s.lan) for s in network.sites] == [("s1", ("h1", "h2"), lan), ("s2", ("h3", "h4"), lan)]
    # 1,000 packets of two frames, of which 10 Mbit/s x 20 ms = 25,000 B are in flight.
    assert network.links[0].forward == network.links[0].backward == Channel(10e6, 0.02, 3_003_000, 0.005)
    assert (network.name, network.server, network.workers) == ("Dumbbell", "h1", ("h2", "h3", "h4"))


@pytest.mark.parametrize(
    ("options", "expected", "note"),
    [
        ({"delay": "100us"}, Channel(delay=1e-4), "unlimited bandwidth"),
        ({"delay": "1s"}, Channel(delay=1), ""),
        ({"delay": "2.5MSEC"}, Channel(delay=0.0025), ""),
        ({"delay": 5000}, Channel(delay=0.005), "as microseconds"),
        ({"delay": "5 ms"}, Channel(delay=0.005), "which tc rejects"),
        ({"delay": "9ms", "jitter": "3ms"}, Channel(delay=0.009, jitter=0.003 / math.sqrt(3)), "uniform jitter"),
        ({"delay": "9ms 3ms distribution normal"}, Channel(delay=0.009, jitter=0.003), ""),
        ({"delay": "9ms gap 5"}, Channel(delay=0.009), 'not honoured: netem "gap 5"'),
        ({"jitter": "3ms"}, Channel(), "not honoured: jitter without a delay"),
        ({"bw": 0}, Channel(), "bw=0"),
        ({"max_queue_size": 50}, Channel(), "not honoured: the queue options"),
        ({"bw": 2000, "delay": "10ms"}, Channel(2e9, 0.01, 1000 * 45 * 1514 - 2_500_000), "stock Mininet ignores"),
        ({"bw": 1, "enable_red": True}, Channel(1e6, 0, 70_000, qdisc="red"), "approximated RED"),
        ({"bandwidth": 10}, Channel(), "not honoured: bandwidth (s1 to s2)"),
    ],
)
def test_link_options(options: dict[str, Any], expected: Channel, note: str) -> None:
    topology = load(DUMBBELL, args=options)
    assert topology.network.links[0].forward == expected
    assert note in get_notes(topology)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"bw": 8, "delay": "10ms", "max_queue_size": 50}, Channel(8e6, 0.01, 50 * 2 * 1514 - 10_000)),
        ({"bw": 100, "delay": "20ms", "max_queue_size": 100}, Channel(100e6, 0.02, 100 * (8750 + 600) - 250_000)),
        ({"bw": 8, "use_tbf": True, "latency_ms": 50}, Channel(8e6, 0, 50_000 + 15_000)),
        ({"bw": 1, "enable_ecn": True}, Channel(1e6, 0, 3_028_000, ecn=True, ecn_threshold=32_500)),
        ({"enable_ecn": True}, Channel()),
    ],
)
def test_queues_count_gso_packets(options: dict[str, Any], expected: Channel) -> None:
    assert load(DUMBBELL, args=options).network.links[0].forward == expected


def test_link_classes_and_directions() -> None:
    links = """
    link("h1", "s1", params1={"bw": 2}, params2={"bw": 20})
    link("h2", "s2", params1={"delay": "1ms"}, params2={"delay": "3ms"})
    link("s1", "s2", cls=partial(TCLink, bw=7, delay="5ms"), delay="6ms")
    link("h3", "s2", cls=Link, bw=1)
    """
    topology = load(define(links))
    network = topology.network
    assert (network.get_site("h1").uplink.rate, network.get_site("h1").lan.rate) == (2e6, 20e6)
    assert [get_bottleneck_rate(network, *pair) for pair in (("h1", "h3"), ("h3", "h1"))] == [2e6, 7e6]
    assert compute_rtt(network, "h1", "h2") == pytest.approx(0.016)
    assert "class is not TCLink: h3 to s2" in get_notes(topology)


@pytest.mark.parametrize(
    ("source", "suffix", "num_hosts"),
    [
        (
            "class T(Topo):\n def __init__(self):\n  Topo.__init__(self)\n  self.addLink(*map(self.addHost, 'ab'))",
            "",
            2,
        ),
        ("class T(LinearTopo): pass", ":T,3,n=2", 6),
        ("from mininet.topolib import TreeTopo", ":TreeTopo,depth=2,fanout=3", 9),
        ("topos = {'five': lambda: SingleSwitchTopo(5)}", "", 5),
        (DUMBBELL + "topos = {'a': Dumbbell, 'b': lambda n: Dumbbell(n + 1)}", ":b,2", 6),
        ("topo = SingleSwitchTopo(3)\nprint('built')", "", 3),
    ],
)
def test_topology_is_selected(source: str, suffix: str, num_hosts: int) -> None:
    assert len(load(source, suffix).network.hosts) == num_hosts


def test_names_addresses_and_ports_are_kept() -> None:
    links = """
    self.addSwitch("s1", dpid="00:1f"); self.addHost("Web_1", ip="10.0.0.9", mac="00:00:00:00:00:11")
    link("h2", "s12"); link("s1", "s12", port1=7); link("Web_1", "s1", intfName1="wan")
    """
    script = load(define(links)).network.script
    assert script is not None
    assert [(node.original, node.dpid, node.ip, node.mac) for node in script.nodes] == [
        ("h2", None, "10.0.0.2/8", ""),
        ("s1", 31, "", ""),
        ("s12", 12, "", ""),
        ("Web_1", None, "10.0.0.9/8", "00:00:00:00:00:11"),
    ]
    assert [port.interface for port in script.ports] == ["h2-eth0", "s12-eth1", "s1-eth7", "s12-eth2", "wan", "s1-eth2"]
    assert [port.number for port in script.ports] == [0, 1, 7, 2, 0, 2]


def test_arguments() -> None:
    network = load("", ":LinearTopo,2,n=1", args={"n": 3, "lopts": {"bw": 4}}).network
    assert (len(network.hosts), get_bottleneck_rate(network, "h1s1", "h2s1")) == (6, 4e6)
    assert 'the argument "bw" has no effect' in get_notes(load("", ":LinearTopo,bw=10"))


def test_link_class_of_the_launch_code() -> None:
    script = "def main({}):\n    link = partial(TCLink, bw=bw)\n    Mininet(Dumbbell(3), link=link, controller=None)\n"
    topology = load(DUMBBELL + "bw = 3\n" + script.format(""))
    assert (topology.network.links[0].forward.rate, topology.network.sites[0].lan.rate) == (3e6, 100e6)
    assert len(topology.network.hosts) == 6 and "its options controller" in get_notes(topology)
    topology = load(DUMBBELL + "bw = 3\n" + script.format("bw"))
    assert topology.network.links[0].is_unshaped and "not honoured: link=link" in get_notes(topology)


def test_host_with_a_different_link_has_its_own_site() -> None:
    links = 'for i, bw in enumerate([5, 50, 50]): link(f"h{i}", "s1", bw=bw, delay=f"{bw}ms")'
    network = load(define(links)).network
    assert {s.name: (s.hosts, s.lan.rate) for s in network.sites} == {"h0": (("h0",), 5e6), "s1": (("h1", "h2"), 50e6)}
    assert compute_rtt(network, "h0", "h1") == pytest.approx(0.110)
    assert "5\N{EN DASH}50 Mbit/s" in describe_network(network)


def test_routers_and_hosts_with_several_links() -> None:
    links = """
    self.addNode("core", cls=type("Forwarder", (Node,), {}))
    for a, b in [("a", "core"), ("core", "r1"), ("r1", "b"), ("b", "c")]: link(a, b, delay="1ms")
    """
    network = load(define(links)).network
    assert (network.server, network.workers) == ("a", ("b", "c"))
    assert compute_rtt(network, "a", "c") == pytest.approx(0.008)
    assert load(define(links), server="r1").network.workers == ("a", "b", "c")


def test_loops_parallel_links_and_isolated_nodes() -> None:
    links = """
    link("h1", "s1"); link("h2", "s2"); link("s1", "s1"); self.addHost("h0"); self.addSwitch("s9")
    link("s2", "s1", bw=1, delay="9ms"); link("s1", "s2", bw=2)
    link("s1", "s3", delay="1ms"); link("s3", "s2", delay="1ms")
    """
    topology = load(define(links))
    assert (topology.network.server, topology.network.workers) == ("h1", ("h1", "h2"))
    assert compute_rtt(topology.network, "h1", "h2") == pytest.approx(0.018)
    assert all(text in get_notes(topology) for text in ("workers: h0, s9", "parallel links", "loops", "itself: s1"))
    assert compute_rtt(load(define(links), routes="least-delay").network, "h1", "h2") == pytest.approx(0.004)


def test_disconnected_hosts() -> None:
    source = define('link("h1", "s1"); link("h2", "s1"); link("h3", "s2")')
    assert 'no path from "h1" to "h3"' in get_error(source)
    assert load(source, workers=["h2"]).network.hosts == ("h1", "h2")


def test_invalid_host_names_are_replaced() -> None:
    source = define('for name in ["H1", "h1", "Europe_Worker12", "7", "PS"]: link(name, "s1", bw=1)')
    assert set(load(source).network.hosts) == {"h1-2", "h1", "europe-w12", "h7", "ps"}
    assert load(source).network.server == "ps"
    traffic = [{"between": ["PS", "7"], "bandwidth": "1 kbit/s"}]
    topology = load(source, workers=["Europe_Worker12", "h7"], roles={"server": "H1"}, traffic=traffic)
    assert (topology.network.server, topology.network.workers) == ("h1-2", ("europe-w12", "h7"))
    assert (topology.traffic[0].source, topology.traffic[0].target) == ("ps", "h7")


@pytest.mark.parametrize(
    ("keys", "server", "workers"),
    [
        ({"server": "h3"}, "h3", "h1 h2 h4"),
        ({"workers": ["h2", "h1"]}, "h3", "h2 h1"),
        ({"workers": 2}, "h1", "h2 h3"),
        ({"workers": 4}, "h1", "h1 h2 h3 h4"),
        ({"roles": {"server": ["h2", "h3"]}}, "h2", "h1 h4"),
    ],
)
def test_placement(keys: dict[str, Any], server: str, workers: str) -> None:
    network = load(DUMBBELL, **keys).network
    assert (network.server, network.workers) == (server, tuple(workers.split()))


@pytest.mark.parametrize(
    ("keys", "lan", "link"),
    [
        ({"bandwidth": "8 Mbit/s", "slowdown": 2}, (4e6, 0.001), (4e6, 0)),
        ({"default_bandwidth": "8 Mbit/s", "default_delay": "7 ms"}, (100e6, 0.001), (8e6, 0.007)),
        ({"lan": {"delay": "3 ms"}}, (100e6, 0.003), (None, 0)),
    ],
)
def test_overrides(keys: dict[str, Any], lan: tuple[float, float], link: tuple[float, float]) -> None:
    network = load(DUMBBELL, **keys).network
    assert [(c.rate, c.delay) for c in (network.sites[0].lan, network.links[0].forward)] == [lan, link]


def test_limits() -> None:
    links = """
    link("h1", "s1", bw=1); link("h2", "s1", bw=2); link("h3", "s2")
    link("s1", "s2", bw=8, delay="10ms", max_queue_size=20)
    """
    keys = {"mtu": 9000, "connection_bandwidth": "500 kbit/s", "processing": {"per_message": "1 ms"}}
    network = load(define(links), **keys).network
    assert [link.forward.connection_bandwidth for link in network.links] == [None, None, 500e3]
    assert network.links[-1].forward.queue == 20 * 2 * 9014 - 10_000
    assert {link.backward.mtu for link in network.links} | {site.lan.mtu for site in network.sites} == {9000}
    assert {site.processing.per_message for site in network.sites} == {0.001}


def test_events_select_links_of_the_topology() -> None:
    events = [{"at": "1 s", "between": ["s1", "h2"], "slowdown": 2}, {"at": "1 s", "site": "s2", "cut": True}]
    topology = load(DUMBBELL, events=events)
    assert [event.links for event in topology.events] == [(("h2", "s1"),), (("h3", "s2"), ("h4", "s2"), ("s1", "s2"))]
    assert compute_rtt(topology.network, "h1", "h2") == pytest.approx(0.004)
    assert topology.network.links[-1].forward.rate == 10e9


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"server": "s1"}, 'server: "s1" is not a host of this topology'),
        ({"workers": 5}, "workers: expected at most 4"),
        ({"args": 3}, "args: expected keyword arguments"),
        ({"roles": {"monitor": "h9"}}, 'roles.monitor: "h9" is not a host'),
        ({"events": [{"at": "1 s", "between": ["s1", "s2"], "slowdown": 2}]}, "no effect on links without a bandwidth"),
        ({"args": {"bw": "10"}}, "topo.py:13: link from s1 to s2: bw: expected a bandwidth in Mbit/s such as 10, got"),
        ({"args": {"delay": "5 minutes"}}, "delay: expected a time"),
        ({"args": {"delay": "fast"}}, "delay: expected a time"),
        ({"args": {"loss": 101}}, "loss: expected a percentage"),
    ],
)
def test_invalid_keys(keys: dict[str, Any], message: str) -> None:
    assert message in get_error(DUMBBELL, **keys)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("try: Mininet()\nexcept BaseException: pass", "topo.py:6: Mininet(...) would start Mininet"),
        ("Node('n')", "topo.py:6: Node(...) would start Mininet"),
        ("import os\nos.system('touch started')", "topo.py:7: this would run a command"),
        ("from mininet.util import quietRun\nquietRun('touch started')", "topo.py:7: this would run a command"),
        ("import sys\nsys.exit(0)", "topo.py:7: the script exits"),
        ("import sys\nn = sys.argv[1]", "make the value an argument of build()"),
        ("import os\nos._exit(3)", "Python ended while the topology was read (exit code 3)"),
        ("print 'hello'", "topo.py:6: syntax error: Missing parentheses in call to 'print'; the file looks like"),
        ("xrange(3)", "if the file is for Python 2"),
        ("try: pass\nexcept KeyError, OSError as error: pass", "when using 'as'; fix it"),
        ("def f(:", "topo.py:6: syntax error"),
        ("import helpers", "topo.py:6: no module named helpers"),
        ("def f(): Mininet().addHost('h1')", "the script adds nodes to a Mininet object"),
        ("class A(Topo): pass\nclass B(Topo): pass", 'several topologies (A, B); name one, e.g. "topo.py:A"'),
        ("class A(Topo):\n def build(self): self.addLink('a', 'b')", "topo.py:7: cannot link the unknown node 'a'"),
        ("class A(Topo): pass", "A has no links"),
        ("class A(Topo):\n def __init__(self): self.addHost('h')", "topo.py:7: the topology is not initialised"),
        ("class A(Topo):\n def build(self, n): pass", "topo.py:6: building A failed with TypeError"),
        ("import random\n" + define("link('a', 'b', bw=random.SystemRandom().random())"), "differs each time"),
    ],
)
def test_invalid_files(source: str, message: str) -> None:
    assert message in get_error(source)
    assert not Path("started").exists()


def test_endless_file_is_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mininet_topo, "TIMEOUT", 0.5)
    assert "still running after 0.5 s" in get_error("while True: pass")


def test_random_numbers_are_seeded() -> None:
    topology = load("import random\n" + define("link('a', 'b', bw=random.random())"))
    assert topology.network.links[0].forward.rate == pytest.approx(844_421.85)  # the first draw of seed 0


def test_edits_to_a_sibling_are_noticed() -> None:
    Path("rates.py").write_text("BW = 1")
    load("from rates import BW\n" + define("link('a', 'b', bw=BW)"))
    Path("rates.py").write_text("BW = 20")
    assert load_topology(Path("topo.py")).network.links[0].forward.rate == 20e6
    Path("rates.py").write_text("\nBW = 1 / 0")
    with pytest.raises(SpecError, match=r"^rates\.py:2: importing the file failed"):
        load_topology(Path("topo.py"))


def test_advice_horizon_follows_the_host_links() -> None:
    load(define('link("h1", "s1", bw=8); link("h2", "s1", bw=8)'))
    # 1 MB takes 2 s there and back; evaluations follow a step and half of that time.
    assert build_sections("./topo.py", "1 MB", "1 s")["horizon"]["evaluate_every"] == "2 s"


def test_commands_report_notes_and_errors(tmp_path: Path) -> None:
    load(define('link(self.addHost("h1", cpu=0.5), "s1", bw=1); link("h2", "s1"); link("h3", "s1")'))
    Path("e.yaml").write_text(EXPERIMENT)
    for command in (["check", "e.yaml"], ["network", "check", "topo.py:T"], ["network", "show", "./topo.py"]):
        result = run_cli(tmp_path, *command)
        assert result.returncode == 0 and "not honoured: cpu (h1)" in result.stdout + result.stderr
    result = run_cli(tmp_path, "network", "check", "topo.py:U")
    assert (result.returncode, result.stderr) == (2, 'topo.py: "U" is not a topology in this file. Choices: T.\n')


@pytest.mark.parametrize("model", ["packet", "flow"])
def test_unshaped_links_are_simulated_and_edits_are_noticed(tmp_path: Path, model: str) -> None:
    load("class T(LinearTopo): pass")
    Path("e.yaml").write_text(f"{EXPERIMENT}sim: {{model: {model}}}\n")
    assert run_without_report(tmp_path, "e.yaml").returncode == 0
    assert run_cli(tmp_path, "report", "results/e", "--paper").returncode == 0
    load("class T(SingleSwitchTopo): pass")
    result = run_without_report(tmp_path, "e.yaml")
    assert result.returncode == 2 and "2 finished runs with different settings" in result.stderr
