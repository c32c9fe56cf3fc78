"""Tests that a script's shaping is applied or refused, and never dropped."""

from pathlib import Path

import pytest

import testbed as tb
from testbed.network.model import Network
from testbed.network.routes import compute_rtt, get_bottleneck_rate, get_channels
from tests.support.cli import run_cli

SCRIPT = """\
import os
from mininet.link import TCLink
from mininet.net import Mininet

if __name__ == "__main__":
    net = Mininet(link=TCLink)
    s1 = net.addSwitch("s1")
    server, h1, h2 = map(net.addHost, ("server", "h1", "h2"))
    for host in (server, h1, h2):
        net.addLink(host, s1, bw=100, delay="5ms")
    net.start()
"""
FIRST_LINE = SCRIPT.count("\n") + 1
INGRESS = "h2.cmd('tc qdisc add dev h2-eth0 handle ffff: ingress')"
REDIRECT = "h2.cmd('tc filter add dev h2-eth0 parent ffff: u32 match u32 0 0 action mirred egress redirect dev ifb0')"
LIMIT = "h2.cmd('tc qdisc add dev ifb0 root netem rate 2mbit')"


@pytest.fixture(autouse=True)
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def load(*lines: str) -> Network:
    Path("net.py").write_text(SCRIPT + "".join(f"    {line}\n" for line in lines))
    return tb.load_network("./net.py:__main__").network


def list_rates(network: Network) -> list[float | None]:
    """Return h2's download and upload, and h1's download."""
    return [get_bottleneck_rate(network, *pair) for pair in (("server", "h2"), ("h2", "server"), ("server", "h1"))]


@pytest.mark.parametrize(
    "lines",
    [
        [INGRESS, REDIRECT, LIMIT],
        [LIMIT.replace("ifb0", "Down0"), INGRESS, REDIRECT.replace("ifb0", "Down0")],
        [INGRESS, REDIRECT, "h2.cmd('tc qdisc add dev ifb0 root tbf rate 2mbit burst 32kbit latency 400ms')"],
        [
            "h2.cmd('tc qdisc add dev h2-eth0 clsact')",
            "h2.cmd('tc filter add dev h2-eth0 ingress protocol all matchall action mirred egress redirect dev ifb0')",
            "h2.cmd('tc qdisc add dev ifb0 root handle 1: htb default 7')",
            "h2.cmd('tc class add dev ifb0 parent 1: classid 1:7 htb rate 2mbit')",
        ],
        [INGRESS, REDIRECT, LIMIT, LIMIT.replace("h2", "h1").replace("2mbit", "1mbit")],  # another host's device
        [INGRESS, REDIRECT, LIMIT, "h2.cmd('python train.py')", "h2.cmd('tc qdisc del dev h2-eth0 ingress')"],
    ],
)
def test_ifb_limits_only_the_download(lines: list[str]) -> None:
    network = load(*lines)
    assert list_rates(network) == [2e6, 100e6, 100e6]
    assert compute_rtt(network, "server", "h2") == pytest.approx(0.020)


def test_ifb_is_in_series_with_the_other_end() -> None:
    peer = "s1.cmd('tc qdisc replace dev s1-eth3 root netem rate 1mbit delay 5ms loss 10%')"
    network = load(peer, INGRESS, REDIRECT, LIMIT.replace("2mbit", "2mbit delay 30ms loss 20%"))
    (channel,) = (channel for channel in get_channels(network, "server", "h2") if channel.loss)
    assert (channel.rate, channel.delay, channel.loss) == pytest.approx((1e6, 0.035, 1 - 0.9 * 0.8))


@pytest.mark.parametrize(
    "lines",
    [
        [INGRESS],
        [INGRESS, REDIRECT],
        [INGRESS, LIMIT],
        [REDIRECT, LIMIT],  # the filter fails without its qdisc
        [INGRESS, REDIRECT, LIMIT, "h2.cmd('tc qdisc del dev h2-eth0 ingress')"],
        ["h2.cmd('tc filter del dev h2-eth0; tc -s qdisc show dev h2-eth0 | grep netem')"],
        ["h2.cmd('for d in a b; do tc qdisc del dev $d root; done; echo tc qdisc add')"],
        ["os.system('ovs-vsctl set interface s1-eth3 ingress_policing_rate=0; ovs-vsctl --all destroy qos')"],
    ],
)
def test_commands_that_shape_nothing_are_accepted(lines: list[str]) -> None:
    assert list_rates(load(*lines)) == [100e6] * 3


@pytest.mark.parametrize(
    ("lines", "replacement"),
    [
        ([INGRESS, REDIRECT.replace("u32 0 0", "ip src 10.0.0.1/32")], "shape the other end"),
        ([INGRESS, REDIRECT.partition("action")[0] + "police rate 2mbit burst 9k drop')"], "shape the other end"),
        (["h2.cmd('tc filter add dev h2-eth0 parent 5: u32 match ip dst 10.0.0.1/32 flowid 5:1')"], '"matrix"'),
        (
            [
                "h2.cmd('tc qdisc replace dev h2-eth0 root handle 1: prio')",
                "h2.cmd('tc qdisc add dev h2-eth0 parent 1:2 netem delay 50ms')",
            ],
            '"matrix"',
        ),
        (["h2.cmd('tc qdisc replace dev h2-eth0 root cake bandwidth 2mbit')"], "use netem, tbf or htb"),
        (["h2.cmd('for d in h2-eth0; do tc qdisc add dev $d root netem rate 2mbit; done')"], "call tc directly"),
        (["h2.cmd('tc -batch shaping.txt')"], "call tc directly"),
        (["h2.cmd('iptables -A INPUT -m statistic --mode random --probability 0.1 -j DROP')"], "call tc directly"),
        (["h2.cmd('tc qdisc replace dev h2-eth0 root netem loss gemodel 5% 10%')"], '"bursts"'),
        (["h2.cmd('tc qdisc replace dev h2-eth0 root netem corrupt 5%')"], "plain loss"),
        (["h2.cmd('IF=h2-eth0; tc qdisc replace dev $IF root netem rate 2mbit')"], "h1-eth0"),
        (["h2.cmd('tc qdisc add dev h2-eth0.10 root netem rate 2mbit')"], "h1-eth0"),
        (["os.system('ovs-vsctl set interface s1-eth3 ingress_policing_rate=2000')"], "call tc directly"),
        (
            [line.replace("h2", "s1").replace("eth0", f"eth{port}") for port in (1, 2)
             for line in (LIMIT, INGRESS, REDIRECT)],
            "its own ifb device",
        ),
    ],
)  # fmt: skip
def test_other_shaping_is_refused_with_its_line(lines: list[str], replacement: str) -> None:
    with pytest.raises(tb.UserError, match=rf"cannot import .*line {FIRST_LINE + len(lines) - 1}\b.*{replacement}"):
        load(*lines)


def test_shaping_within_a_delay_is_refused() -> None:
    with pytest.raises(tb.UserError, match=r"cannot import netem's loss.*h3 to s1"):
        load("net.addLink(net.addHost('h3'), s1, delay='5ms loss 5%')")


def test_shell_file_is_refused_only_if_it_shapes() -> None:
    Path("limit.sh").write_text("#!/bin/sh\ntc qdisc replace dev $1 root netem rate 2mbit\n")
    Path("show.sh").write_text("# tc qdisc add dev $1 root netem rate 2mbit\ntc qdisc show dev $1\n")
    assert list_rates(load("h2.cmd('bash ./show.sh h2-eth0')")) == [100e6] * 3
    with pytest.raises(tb.UserError, match=f"bash on line {FIRST_LINE}"):
        load("h2.cmd('bash ./limit.sh h2-eth0')")


@pytest.mark.parametrize(
    "lines",
    [
        [INGRESS, REDIRECT.replace("redirect", "mirror")],
        ["h2.cmd('tc qdisc replace dev h2-eth0 root netem rate 100mbit corrupt 0%')"],
        ["h2.cmd('tc qdisc del dev $IF root')"],
        ["h2.cmd('iptables -A INPUT -p udp -j DROP')"],
    ],
)
def test_commands_that_shape_nothing_are_not_refused(lines: list[str]) -> None:
    assert list_rates(load(*lines)) == [100e6] * 3


def test_refused_script_can_be_shown(tmp_path: Path) -> None:
    with pytest.raises(tb.UserError):
        load("h2.cmd('tc -batch shaping.txt')")
    shown = run_cli(tmp_path, "network", "show", "./net.py:__main__")
    assert shown.returncode == 0 and "cannot import" in shown.stdout + shown.stderr
    for command in (("network", "check"), ("mininet",)):
        refused = run_cli(tmp_path, *command, "./net.py:__main__")
        assert refused.returncode == 2 and "cannot import" in refused.stderr
