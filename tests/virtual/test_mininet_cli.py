"""Tests of `testbed mininet` with real commands on a script's network."""

import os
import pty
import re
import select
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cli import run_cli
from tests.support.iperf3 import skip_if_iperf3_spins
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

SCRIPT = """
from mininet.topo import Topo

class Wan(Topo):
    def build(self):
        s1, s2 = self.addSwitch("s1"), self.addSwitch("s2")
        self.addLink(s2, s1, port1=7, bw=10, delay="20ms")
        self.addLink(self.addHost("h1"), s1)
        self.addLink(self.addHost("h2"), s1)
        self.addLink(self.addHost("far_host"), s1, bw=5, delay="7ms")
        self.addLink(self.addHost("h3"), s2, delay="1ms")
"""


def run_commands(directory: Path, commands: dict[str, str], *arguments: str) -> dict[str, str]:
    """Pipe commands to the CLI, and return the output of each under its key."""
    (directory / "topo.py").write_text(SCRIPT)
    command = [sys.executable, "-m", "testbed", "mininet", *arguments, "--timeout", "200"]
    text = "\n".join(commands.values())
    result = subprocess.run(command, input=text, cwd=directory, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    replies = [reply.partition("\n")[2] for reply in result.stdout.split("mininet> ")[1:]]
    return dict(zip(commands, replies, strict=True))


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("iperf3"), reason="needs iperf3: testbed/setup/packages.sh measure")
def test_iperf3_finishes_although_it_polls(kernel: Path, tmp_path: Path) -> None:
    skip_if_iperf3_spins()
    commands = {"server": "h3 iperf3 -s &", "client": "h1 iperf3 -c h3 -t 5"}
    reply = run_commands(tmp_path, commands, "./topo.py")["client"]
    (rate,) = re.findall(r"([\d.]+) Mbits/sec +receiver", reply)
    assert float(rate) == pytest.approx(10 * 1448 / 1514, rel=0.06)  # less slow start


def compute_ping_time(*rates: float) -> float:
    """Return the milliseconds in which links of so many Mbit/s transmit a request of 98 bytes, and its reply."""
    return sum(2 * 8 * 98 / rate / 1e3 for rate in rates)


def read_rtt(text: str) -> float:
    return float(re.findall(r"time=([\d.]+) ms", text)[-1])


@pytest.fixture(scope="module")
def replies(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    commands = {
        "links": "links",
        "directory": "sh ls",
        "router": "far_host ping -c 1 s2",
        "iperf": "iperf h1 h3",
        "down": "link s1 s2 down",
        "host down": "link far_host s1 down",
        "unreachable": "iperf h1 h3",
        "up": "link r_s1 r_s2 up",
        "restored": "h1 ping -c 1 h3",
        "still down": "h1 ping -c 1 far_host",
        "host up": "link s1 far_host up",
        "host restored": "h1 ping -c 1 far_host",
        "no link": "link h1 s2 down",
        "config": "py net.links[0].intf1.config(bw=1, delay='100ms')",
        "config lan": "py h3.intf().config(delay='5ms')",
        "config own site": "py far_host.intf().config(delay='30ms')",
        "reshaped": "h3 ping -c 1 far_host",
        "typo": "py h1.intf().config(bandwidth=1)",
        "dpctl": "dpctl dump-flows",
    }
    return run_commands(tmp_path_factory.mktemp("cli"), commands, "topo.py")


def test_uses_the_scripts_names_and_directory(replies: dict[str, str]) -> None:
    assert replies["links"].startswith("s2-eth7<->s1-eth1 (OK OK) \nh1-eth0<->s1-eth2")
    assert "topo.py" in replies["directory"]
    assert read_rtt(replies["router"]) == pytest.approx(2 * (7 + 20) + compute_ping_time(5, 10), abs=0.2)


def test_iperf(replies: dict[str, str]) -> None:
    rates = [float(rate) for rate in re.findall(r"([\d.]+) Mbits/sec", replies["iperf"])]
    assert rates == pytest.approx([10 * 1448 / 1514] * 2, rel=0.04)
    assert "iperf measured nothing" in replies["unreachable"]


def test_links_come_back_one_by_one(replies: dict[str, str]) -> None:
    assert replies["up"] == replies["host up"] == ""
    assert read_rtt(replies["restored"]) == pytest.approx(2 * (20 + 1) + compute_ping_time(10), abs=0.2)
    assert "100% packet loss" in replies["still down"]
    assert read_rtt(replies["host restored"]) == pytest.approx(2 * 7 + compute_ping_time(5), abs=0.2)


def test_config_replaces_the_shaping_of_one_direction(replies: dict[str, str]) -> None:
    assert read_rtt(replies["reshaped"]) == pytest.approx((5 + 100 + 7) + (30 + 20 + 1), abs=0.6)


def test_mistakes_are_explained(replies: dict[str, str]) -> None:
    assert "no link between h1 and s2" in replies["no link"]
    assert "unknown parameter bandwidth" in replies["typo"]
    assert "forwarding: sdn" in replies["dpctl"]


def test_dpctl_under_a_users_controller(kernel: Path, tmp_path: Path) -> None:
    (tmp_path / "net.yaml").write_text("network: {use: ./topo.py, controller: ryu.app.simple_switch_13}\n")
    commands = {
        "down": "link h1 s1 down",
        "up": "link h1 s1 up",
        "ping": "h1 ping -c 3 h3",
        "flows": "dpctl -O OpenFlow13 dump-flows",
        "drop": "dpctl add-flow priority=999,actions=drop",
        "wait": "sh sleep 1",
        "dropped": "h1 ping -c 1 h3",
    }
    replies = run_commands(tmp_path, commands, "net.yaml")
    assert read_rtt(replies["ping"]) == pytest.approx(42 + compute_ping_time(10), abs=0.2)
    assert re.findall(r"\*\*\* (\S+) ", replies["flows"]) == ["s1", "s2"]
    assert 'output:"s2-eth7"' in replies["flows"]
    assert "100% packet loss" in replies["dropped"]


def test_unknown_network(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "mininet", "abilen")
    assert result.returncode == 2 and "abilene" in result.stderr


def test_ctrl_c_at_a_terminal(kernel: Path, tmp_path: Path) -> None:
    master, slave = pty.openpty()

    def send(keys: bytes, expected: bytes) -> bytes:
        os.write(master, keys)
        text = b""
        while expected not in text:
            assert select.select([master], [], [], TIMEOUT)[0] and len(text) < 10_000, text
            text += os.read(master, 4096)
        return text

    command = [sys.executable, "-m", "testbed", "mininet", "star"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=slave, stdout=slave, stderr=slave) as process:
        try:
            send(b"", b"mininet> ")
            send(b"w1 ping w2\n", b"icmp_seq=2")
            assert b"packets transmitted" in send(b"\x03", b"mininet> ")
            os.write(master, b"exit\n")
            assert process.wait(TIMEOUT) == 0
        finally:
            process.kill()
            os.close(master)
            os.close(slave)
