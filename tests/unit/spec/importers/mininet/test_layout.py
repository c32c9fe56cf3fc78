"""Tests that keys, ranks and routes do not silently change the network of a script."""

from pathlib import Path

import pytest

from testbed.network.routes import get_bottleneck_rate
from testbed.runner.loading import read_experiment
from testbed.spec.loader.network_checks import check_networks

EXPERIMENT = """\
network: {use: ./net.py:__main__}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [ssgd]
horizon: {time: 2 s, evaluate_every: 1 s, target: 50%}
engine: sim
"""
SCRIPT = """\
import time
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.topo import Topo

def add_links(net):
    names = set()
    for a, b, options in {links}:
        for name in (a, b):
            if name not in names:
                (net.addSwitch if name.startswith("sw") else net.addHost)(name)
                names.add(name)
        net.addLink(a, b, **options)

class Wan(Topo):
    def build(self):
        add_links(self)

if __name__ == "__main__":
    {main}
"""
MAIN = "net = Mininet(link=TCLink); add_links(net); net.start()"
WAN = {"bw": 20, "delay": "5ms"}
BRANCHES = [("server", "sw1", {}), ("sw1", "sw2", WAN), *((host, "sw2", {}) for host in ("paris", "rome", "lima"))]
SAME_RATE = "network.bandwidth=20 Mbit/s"


@pytest.fixture(autouse=True)
def workdir(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("e.yaml").write_text(EXPERIMENT)


def write(links, main=MAIN):
    Path("net.py").write_text(SCRIPT.format(links=links, main=main))


def read(*settings):
    return read_experiment(Path("e.yaml"), settings=list(settings), results=Path("results"))


def list_warnings(*settings):
    sweep = read(*settings)
    warnings = [str(caveat) for caveat in check_networks(sweep) if caveat.severity == "warning"]
    return warnings + [str(caveat) for caveat in sweep.runs[0].network.script.caveats if caveat.is_warning]


@pytest.mark.parametrize(
    ("links", "settings"),
    [
        (BRANCHES, []),
        (BRANCHES, ["network.events=[{every: 1 s, slowdown: [2, 5]}]"]),
        ([*BRANCHES, ("oslo", "sw2", {"delay": "1ms"})], []),
        ([*BRANCHES, ("server", "sw3", {}), ("oslo", "sw3", {})], []),
        ([("server", "r1", {}), ("r1", "r2", WAN), ("h1", "r2", {})], ["network.workers=[h1, r2]"]),
    ],
)
def test_bandwidth_that_the_script_already_has_changes_nothing(links, settings):
    write(links)
    assert read(*settings, SAME_RATE).runs == read(*settings).runs
    assert list_warnings(*settings, "network.bandwidth=50 Mbit/s") == list_warnings(*settings)


@pytest.mark.parametrize(("options", "warns"), [({}, False), (WAN, True)])
def test_bandwidth_limits_all_links_if_none_between_switches_has_a_rate(options, warns):
    write([("server", "sw1", {}), ("sw1", "sw2", {}), ("h1", "sw2", options), ("sw8", "sw9", WAN)])
    assert read(SAME_RATE).runs[0].network.get_site("server").lan.rate == 20e6
    assert any("server to sw1" in text for text in list_warnings(SAME_RATE)) == warns


def test_event_can_still_slow_a_link_that_only_bandwidth_limits():
    write(BRANCHES)
    settings = [SAME_RATE, "network.events=[{at: 1 s, site: lima, slowdown: 4}]"]
    assert [change.link.forward.rate for change in read(*settings).runs[0].changes] == [5e6]
    (warning,) = list_warnings(*settings)
    assert "no rate: lima to sw2;" in warning


@pytest.mark.parametrize(
    ("name", "main"), [("__main__", MAIN), ("Wan", "pass"), ("__main__", "Mininet(Wan(), link=TCLink).start()")]
)
def test_order_is_stated_only_where_it_selects_other_hosts(name, main):
    write(BRANCHES, main)
    use = f"network.use=./net.py:{name}"
    assert read(use).runs[0].network.workers == ("lima", "paris", "rome")
    for settings in (
        ["compute.slowdown=[1, 1, 5]"],
        ["compute.slowdown=[1, 1, 5]", "relax={compute: 2}"],
        ["compute.slowdown=[1, 1, 5]", "matrix={workload.lr: [0.1, 0.2]}"],
        ["energy=[raspberry-pi-4, raspberry-pi-4, orange-pi-5]"],
        ["network.workers=2"],
    ):
        (warning,) = list_warnings(use, *settings)
        assert "sorted by name (lima, paris" in warning
    for settings in (
        [],
        ["compute.slowdown=[2, 2, 2]"],
        ["compute.slowdown={lima: 5}", "relax={compute: 2}"],
        ["compute.slowdown=[1, 1, 5]", "network.workers=[lima, paris, rome]"],
        ["network.workers=3"],
    ):
        assert list_warnings(use, *settings) == []


def make_triangle(prefix, delay):
    a, b, c = (f"{prefix}{number}" for number in (1, 2, 3))
    hosts = [("server", a, {}), ("h1", b, {}), ("h2", c, {})]
    return [*hosts, (a, b, {"bw": 10, "delay": delay}), (a, c, WAN), (b, c, WAN)]


def test_direct_link_is_used():
    write(make_triangle("r", "25ms"))
    assert list_warnings() == []
    assert get_bottleneck_rate(read().runs[0].network, "server", "h1") == 10e6
    assert get_bottleneck_rate(read("network.routes=least-delay").runs[0].network, "server", "h1") == WAN["bw"] * 1e6


def test_loop_that_no_policy_uses_is_named():
    write([link for link in make_triangle("r", "5ms") if link[0] != "h2"])
    (warning,) = list_warnings()
    assert "r1\N{EN DASH}r3" in warning


@pytest.mark.parametrize(("prefix", "warns"), [("r", False), ("sw", True)])
def test_loop_without_a_detour_warns_only_if_stp_could_block_it(prefix, warns):
    write([*make_triangle(prefix, "5ms"), (f"{prefix}1", "sw9", WAN)])
    assert bool(list_warnings()) == warns


@pytest.mark.parametrize(
    ("before", "rate", "times"),
    [
        ("time.sleep(9)", 2e6, []),
        ("time.sleep(10)", 20e6, [10]),
        ("port.config(bw=5); time.sleep(1)", 5e6, [1]),
    ],
)
def test_change_applies_from_the_start_only_after_a_short_first_wait(before, rate, times):
    write(BRANCHES, f"{MAIN}; port = net.links[1].intf1; {before}; port.config(bw=2); time.sleep(60)")
    run = read().runs[0]
    assert run.network.links[0].forward.rate == rate
    assert [event.start for event in run.events] == times
    assert not list_warnings()
