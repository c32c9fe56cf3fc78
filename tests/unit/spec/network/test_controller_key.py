"""Tests for the `controller` key and the numbering of its network."""

from pathlib import Path
from typing import Any

import pytest
from pydantic import ValidationError

from testbed.network.addressing.subnet import number_network
from testbed.network.model import Network, Tcp
from testbed.network.planner import plan_network
from testbed.spec.network.topology import parse_topology
from tests.support.cli import run_cli
from tests.support.network_files import TOPOLOGIES

SWITCH = "ryu.app.simple_switch_13"
SITES = {
    "sites": {"s5": {"hosts": ["h10", "h2"]}, "s3": {"hosts": ["h1"]}},
    "links": [{"between": ["s5", "s3"], "bandwidth": "10 Mbit/s", "rtt": "1 ms", "connection_bandwidth": "1 Mbit/s"}],
}


def parse(directory: Path, **keys: Any) -> Network:
    return parse_topology(keys, [TOPOLOGIES], directory).network


def parse_script(directory: Path, *lines: str) -> Network:
    body = "".join(f"        {line}\n" for line in lines)
    (directory / "topo.py").write_text(f"from mininet.topo import Topo\nclass T(Topo):\n    def build(self):\n{body}")
    return parse(directory, use="./topo.py", controller=SWITCH)


def test_path_is_relative_to_the_experiment_and_not_imported(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text("raise SystemExit")
    network = parse(tmp_path, use="four-regions", controller={"use": ["./app.py", SWITCH], "warmup": "1 min"})
    assert network.forwarding == "sdn"
    assert (network.controller.files, network.controller.warmup) == ((str(tmp_path / "app.py"),), 60)
    assert parse(tmp_path, use="four-regions", controller="none") == parse(tmp_path, use="four-regions")


@pytest.mark.parametrize(
    ("source", "keys", "message"),
    [
        ("", {"controller": "./other.py"}, "no such file"),
        ("", {"controller": []}, "a Python file"),
        ("", {"controller": "ryu.app.ofctl_rest"}, "REST applications"),
        ("", {"controller": "ryu.app.cbench"}, "is not included"),
        ("", {"controller": ["./app.py", "app.py"]}, "two applications"),
        ("", {"controller": {"use": SWITCH, "warmup": "1 h"}}, "at most 300 s"),
        ("", {"forwarding": "routed"}, "needs switches"),
        ("\nprint 'x'", {}, "app.py:2: .*Python 3"),
    ],
)
def test_invalid_controllers(tmp_path: Path, source: str, keys: dict[str, Any], message: str) -> None:
    (tmp_path / "app.py").write_text(source)
    with pytest.raises(ValidationError, match=message):
        parse(tmp_path, **{**SITES, "controller": "./app.py", **keys})


@pytest.mark.parametrize("line", ["engine: sim", "tune: {lr: [0.1, 0.2]}"])
def test_simulator_refuses_controllers(tmp_path: Path, line: str) -> None:
    (tmp_path / "x.yaml").write_text(
        f"network: {{use: four-regions, controller: {SWITCH}}}\n{line}\nalgorithms: [ssgd]\ncompute: {{step: 1 s}}\n"
        "workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}\n"
        "horizon: {time: 3 s, evaluate_every: 1 s, target: 50%}\n"
    )
    result = run_cli(tmp_path, "check", "x.yaml")
    assert result.returncode == 2 and "network.controller needs real switches" in result.stderr, result.stderr


def test_sites_are_numbered_as_in_mininet(tmp_path: Path) -> None:
    plan = plan_network(parse(tmp_path, **SITES, controller=SWITCH), Tcp())
    assert [router.dpid for router in plan.routers] == [5, 3]
    assert {host.name: host.address for host in plan.hosts} == {"h1": "10.0.0.1", "h2": "10.0.0.2", "h10": "10.0.0.3"}
    assert [veth.a.interface for veth in plan.veth_pairs] == ["s5-eth1", "s5-eth2", "s3-eth1", "s5-eth3"]
    (limit,) = next(port for port in plan.ports if port.node == "h1").connection_limits
    assert set(limit.subnets) == {"10.0.0.2/32", "10.0.0.3/32"}


def test_unusable_identifiers_are_replaced(tmp_path: Path) -> None:
    network = parse_script(
        tmp_path,
        "self.addLink(self.addSwitch('a1'), self.addSwitch('b1'))",
        "self.addLink(self.addHost('h1', ip='0.0.0.0'), 'a1')",
        "self.addLink(self.addHost('h2', ip='10.0.0.1', mac='01:00:00:00:00:01'), 'b1')",
    )
    assert number_network(network).replaced == (
        "b1 has datapath ID 2",
        "h1 has address 10.0.0.2",
        "h2 has MAC address 00:00:00:00:00:02",
    )


@pytest.mark.parametrize(
    ("line", "suffix", "options", "expected"),
    [
        ("Mininet(T())", ":__main__", {}, False),
        ("Mininet(T(), autoStaticArp=True)", ":__main__", {}, True),
        ("Mininet(T(), autoStaticArp=True)", "", {}, True),
        ("Mininet(T()).staticArp()", ":__main__", {"static_arp": False}, False),
        (
            "a, b = Mininet(T()).hosts; a.setARP(b.IP(), b.MAC()); b.cmd('arp -s', a.IP(), a.MAC())",
            ":__main__",
            {},
            True,
        ),
        ("a, b = Mininet(T()).hosts; a.setARP(b.IP(), b.MAC())", ":__main__", {}, False),
    ],
)
def test_static_arp_follows_the_script(tmp_path: Path, line: str, suffix: str, options: Any, expected: bool) -> None:
    (tmp_path / "topo.py").write_text(
        "from mininet.net import Mininet\nfrom mininet.topo import SingleSwitchTopo\n"
        f"class T(SingleSwitchTopo): pass\nif __name__ == '__main__':\n    {line}\n"
    )
    network = parse(tmp_path, use=f"./topo.py{suffix}", controller={"use": SWITCH, **options})
    assert network.controller.static_arp == expected


def test_only_switches_may_forward(tmp_path: Path) -> None:
    with pytest.raises(ValidationError, match="with several links"):
        parse_script(
            tmp_path,
            "self.addLink(self.addHost('h1'), self.addSwitch('s1'))",
            "self.addLink(self.addHost('h2'), 's1')",
            "self.addLink(self.addHost('h3'), 'h2')",
        )
