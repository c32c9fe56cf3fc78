"""The changes that a Mininet script makes to its running network."""

import re
from pathlib import Path
from textwrap import dedent
from typing import Any

import numpy as np
import pytest
import yaml
from pydantic import ValidationError

from testbed.network.dynamics import expand_events
from testbed.spec.network.topology import Topology, parse_topology

pytestmark = pytest.mark.slow
exhaustive = pytest.mark.exhaustive

HEADER = """\
import os, subprocess, threading, time
from mininet.cli import CLI
from mininet.link import TCLink
from mininet.net import Mininet
net = Mininet(link=TCLink)
s1, s2 = net.addSwitch("s1"), net.addSwitch("s2")
link = net.addLink(s1, s2, bw=100, delay="5ms")
server, h1 = net.addHost("server"), net.addHost("h1")
net.addLink(server, s1); net.addLink(h1, s2, bw=50, delay="1ms")
def slow(bw=2): link.intf1.config(bw=bw, delay="5ms"); link.intf2.config(bw=bw, delay="5ms")
net.start()
"""
"""The first line of a test's own code is line 12."""


def load(directory: Path, source: str, **keys: Any) -> Topology:
    (directory / "net.py").write_text(f"{HEADER}{dedent(source)}\nnet.stop()")
    return parse_topology({"use": "./net.py:__main__", "server": "server", **keys}, [], directory)


def list_states(topology: Topology, *names: str) -> list[tuple[Any, ...]]:
    """Return the time of each change, and the named properties of both directions."""
    rngs = [np.random.default_rng(0)] * len(topology.events)
    states = []
    for change in expand_events(topology.network, topology.events, rngs, 1e6):
        channels = change.link.forward, change.link.backward
        states.append((change.time, *(getattr(channel, name) for name in names or ["rate"] for channel in channels)))
    return states


def list_warnings(topology: Topology) -> list[str]:
    return [str(caveat) for caveat in topology.network.script.caveats if caveat.is_warning]


def test_change_equals_the_event_that_a_user_would_write(tmp_path):
    topology = load(tmp_path, "time.sleep(10); slow(); time.sleep(300)")
    written = load(tmp_path, "", events=[{"at": "10 s", "between": ["s1", "s2"], "bandwidth": "2 Mbit/s"}])
    assert (topology.network.links, topology.events) == (written.network.links, written.events)
    assert list_states(topology) == [(10, 2e6, 2e6)]
    assert not list_warnings(topology)


@pytest.mark.parametrize(
    ("source", "time"),
    [
        ("time.sleep(4); h1.cmd('iperf -c server &'); time.sleep(3); slow()", 3),
        ("time.sleep(20); slow(); time.sleep(5); h1.cmd('iperf -c server')", 0),
        pytest.param("CLI(net); p = h1.popen('train'); h1.cmd('sleep 7; date'); slow(); p.wait()", 7, marks=exhaustive),
        pytest.param("h1.sendCmd('train'); h1.cmd('sleep 9 &'); time.sleep(2); slow()", 2, marks=exhaustive),
        pytest.param("h1.popen('train'); h1.cmd('ping -c 5 -i 0.5 server'); slow()", 2, marks=exhaustive),
        pytest.param("p = h1.popen('train'); time.sleep(6); p.kill(); p.wait(); slow()", 6, marks=exhaustive),
        ("h1.popen('train'); time.sleep(4); h1.cmd('cat log | tail -n 1 | cut -c 1-9'); slow()", 4),
        ("time.sleep(1); threading.Timer(30, slow).start(); time.sleep(2); h1.cmd('train')", 28),
        pytest.param(
            "def later(): time.sleep(12); slow()\nthreading.Thread(target=later).start()", 12, marks=exhaustive
        ),
    ],
)
def test_time_counts_from_the_first_program(tmp_path, source, time):
    topology = load(tmp_path, f"{source}\ntime.sleep(1)")
    assert list_states(topology) == [(time, 2e6, 2e6)]


def test_directions_quantities_and_outages(tmp_path):
    source = """
    h1.popen("train")
    time.sleep(5)
    s2.cmd("tc qdisc del dev s2-eth1 root; tc qdisc add dev s2-eth1 root netem delay 40ms loss 1% rate 3mbit")
    time.sleep(5)
    net.configLinkStatus("s1", "s2", "down")
    time.sleep(2)
    net.configLinkStatus("s1", "s2", "up")
    time.sleep(3)
    slow(100)
    time.sleep(5)
    link.intf1.config(bw=100, delay="5ms", jitter="1ms distribution normal")
    time.sleep(5)
    """
    assert list_states(load(tmp_path, source), "rate", "delay", "loss", "jitter") == [
        (5, 100e6, 3e6, 0.005, 0.04, 0, 0.01, 0, 0),
        (10, 100e6, 3e6, 0.005, 0.04, 1, 1, 0, 0),
        (12, 100e6, 3e6, 0.005, 0.04, 0, 0.01, 0, 0),
        (15, 100e6, 100e6, 0.005, 0.005, 0, 0, 0, 0),
        (20, 100e6, 100e6, 0.005, 0.005, 0, 0, 0.001, 0),
    ]


@exhaustive
def test_change_of_a_hosts_link_follows_the_slowdown_key(tmp_path):
    source = "time.sleep(10); h1.intf().config(bw=8, delay='1ms'); CLI(net)"
    assert list_states(load(tmp_path, source, slowdown=2)) == [(10, 4e6, 25e6)]


@exhaustive
def test_limit_on_downloads_ends_with_its_redirection(tmp_path):
    source = """
    h1.cmd("tc qdisc add dev h1-eth0 ingress; tc qdisc add dev ifb0 root netem rate 4mbit")
    h1.cmd("tc filter add dev h1-eth0 parent ffff: matchall action mirred egress redirect dev ifb0")
    time.sleep(3); h1.cmd("tc qdisc change dev ifb0 root netem rate 1mbit")
    time.sleep(3); h1.cmd("tc qdisc del dev h1-eth0 ingress")
    time.sleep(3)
    """
    assert list_states(load(tmp_path, source)) == [(3, 50e6, 1e6), (6, 50e6, 50e6)]


@pytest.mark.parametrize(
    "source",
    [
        "CLI(net); s1.cmd('tc qdisc del dev s1-eth1 root'); h1.cmd('killall iperf'); os.system('mn -c')",
        pytest.param("s1.cmd('iperf -c server; tc qdisc del dev s1-eth1 root')", marks=exhaustive),
        pytest.param("net.iperf(); slow(100); net.iperf()", marks=exhaustive),
        pytest.param("h1.cmd('ifconfig h1-eth0 down; ifconfig h1-eth0 up'); CLI(net)", marks=exhaustive),
    ],
)
def test_clean_up_and_repeated_settings_change_nothing(tmp_path, source):
    topology = load(tmp_path, source)
    assert not topology.events and not list_warnings(topology)
    assert topology.network.get_site("h1").name == "s2"


@pytest.mark.parametrize(
    "wait",
    [
        "h1.cmd('iperf -c server')",
        *(
            pytest.param(wait, marks=exhaustive)
            for wait in ("net.iperf()", "CLI(net)", "h1.popen('train').wait()", "h1.popen('a'); subprocess.run('b')")
        ),
    ],
)
def test_change_at_an_unknown_time_is_refused_until_there_are_events(tmp_path, wait):
    source = f"{wait}\nlink.intf1.config(bw=2, delay='5ms'); link.intf2.config(bw=2, delay='5ms')\nCLI(net)"
    with pytest.raises(ValidationError, match="line 13 changes the link from s1 to s2 at an unknown time") as refusal:
        load(tmp_path, source)
    suggestion = yaml.safe_load(re.search(r'"(events: .*?)"', str(refusal.value))[1])
    topology = load(tmp_path, source, **suggestion)
    assert list_states(topology) == [(60, 2e6, 2e6)]
    assert not list_warnings(topology)


@pytest.mark.parametrize(
    ("event", "states"),
    [
        ({"slowdown": 50}, [(10, 2e6, 2e6)]),
        ({"cut": True, "duration": "1 s"}, [(10, 2e6, 2e6), (11, 2e6, 2e6)]),
        (None, []),
    ],
)
def test_events_replace_only_the_changes_that_they_describe(tmp_path, event, states):
    events = [{"at": "10 s", "between": ["s2", "s1"], **event}] if event else []
    topology = load(tmp_path, "time.sleep(10); slow(); time.sleep(300)", events=events)
    assert list_states(topology) == states
    assert not list_warnings(topology)


def test_later_change_of_a_queue_gets_a_warning(tmp_path):
    source = "time.sleep(10); link.intf1.config(bw=100, delay='5ms', max_queue_size=20); CLI(net)"
    (warning,) = list_warnings(load(tmp_path, source))
    assert warning.startswith("kept the first queue") and "s1 to s2" in warning


def test_later_unsupported_command_is_refused_until_there_are_events(tmp_path):
    source = "time.sleep(10); s1.cmd('tc qdisc replace dev s1-eth1 root cake bandwidth 2mbit'); CLI(net)"
    with pytest.raises(ValidationError, match=r'tc command on line 12 .* "events"'):
        load(tmp_path, source)
    topology = load(tmp_path, source, events=[{"at": "10 s", "between": ["s1", "s2"], "bandwidth": "2 Mbit/s"}])
    assert list_states(topology) == [(10, 2e6, 2e6)]
    assert not list_warnings(topology)
    assert not load(tmp_path, source, events=[]).events


def test_library_outside_an_environment_is_not_the_scripts_code(tmp_path):
    (tmp_path / "helper-1.dist-info").mkdir()
    (tmp_path / "helper-1.dist-info" / "RECORD").write_text("helper.py,,\n")
    (tmp_path / "helper.py").write_text("import os\ndef prepare(): os.system('compile')")
    source = "import helper; h1.popen('train'); helper.prepare(); time.sleep(3); slow(); CLI(net)"
    assert list_states(load(tmp_path, source)) == [(3, 2e6, 2e6)]
