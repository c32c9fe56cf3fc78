"""Tests of Mininet scripts whose main block runs against the recording stand-in, and of their results."""

import re
from dataclasses import replace
from pathlib import Path
from textwrap import dedent
from typing import Any

import pytest

import testbed as tb
from testbed.network.model import Channel
from testbed.network.routes import compute_rtt, get_bottleneck_rate
from testbed.runner.loading import read_experiment
from testbed.spec.importers.mininet.queues import Egress
from testbed.spec.importers.mininet.tc import TcError, TcTree
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.workload.partition.placement import place_groups
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

HEADER = """\
import argparse, os, pathlib, shutil, subprocess, sys, threading, time
from mininet.cli import CLI
from mininet.link import TCLink
from mininet.net import Containernet, Mininet
from mininet.topo import SingleSwitchTopo, Topo
"""
STARTED = """\
net = Mininet(SingleSwitchTopo(2), link=TCLink)
net.start()
h1, h2 = net.hosts
h1.intf().config(bw=5, delay="1ms")
"""
FEDERATION = """
class Federation(Topo):
    def build(self):
        switch = self.addSwitch("s1")
        for name in ("client_1", "client_2", "fl_server"):
            self.addLink(self.addHost(name), switch, bw=8, delay="10ms", max_queue_size=50)
"""
EXPERIMENT = """\
network: {use: ./net.py}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 1 s, target: 50%}
engine: sim
"""


@pytest.fixture(autouse=True)
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("net.py").write_text(HEADER + FEDERATION)
    Path("e.yaml").write_text(EXPERIMENT)


def load(source: str, suffix: str = ":__main__", **keys: Any) -> Topology:
    Path("net.py").write_text(HEADER + dedent(source))
    return load_topology(Path(f"net.py{suffix}"), keys)


def get_warnings(topology: Topology) -> str:
    assert topology.network.script is not None
    return "\n".join(str(caveat) for caveat in topology.network.script.caveats if caveat.is_warning)


def test_nodes_added_to_a_network() -> None:
    source = """
    if __name__ == "__main__":
        net = Containernet(autoSetMacs=True)
        switch = net.addSwitch("core", dpid="2a")
        net.addLink(net.addHost("server"), switch, port2=5, cls=TCLink, bw=20, delay="15ms")
        net.addLink(net.addDocker("d1", dimage="trainer"), switch, cls=TCLink, bw=20, delay="15ms")
        net.addLink(net.addHost("d2"), switch, bw=1)
        net.addNAT().configDefault()
        net.start()
        CLI(net)
        net.stop()
    """
    topology = load(source)
    network = topology.network
    assert (network.server, network.workers) == ("server", ("d1", "d2"))
    assert compute_rtt(network, "server", "d1") == pytest.approx(0.06)
    assert get_bottleneck_rate(network, "server", "d2") == 20e6
    assert "dimage (d1)" in topology.format_imports()[0] and "not TCLink: d2 to core" in get_warnings(topology)
    assert network.script is not None
    assert network.script.get_node("core").dpid == 42
    assert network.script.get_node("d1").mac == "00:00:00:00:00:02"
    assert [port.number for port in network.script.ports if port.node == "core"] == [5, 6, 7, 8]
    with pytest.raises(SpecError, match=re.escape('use "./net.py:__main__"')):
        load(source, "")


@pytest.mark.parametrize(
    ("suffix", "args"), [(":__main__,--link-bw=5", {}), (":__main__", {"link_bw": 5}), ("", "--link-bw 5")]
)
def test_command_line(suffix: str, args: Any) -> None:
    source = """
    parser = argparse.ArgumentParser()
    parser.add_argument("--link-bw", type=float, required=True)
    topo = SingleSwitchTopo(lopts={"bw": parser.parse_args().link_bw})
    """
    assert load(source, suffix, args=args).network.sites[0].lan.rate == 5e6


def test_arguments_that_the_main_block_changes_are_not_guessed() -> None:
    source = """
    class T(SingleSwitchTopo): pass
    size = 3
    def main(): Mininet(T(size))
    if __name__ == "__main__":
        size = 4
        main()
    """
    warnings = get_warnings(load(source, ""))
    assert "used the default arguments, not T(size)" in warnings and "no link is shaped" in warnings
    assert len(load(source).network.hosts) == 4


def test_commands_and_changes_to_files_have_no_effect() -> None:
    Path("logs").mkdir()
    Path("logs/old").write_text("measured")
    source = """
    os.system("touch a"); os.popen("touch b").read(); subprocess.check_output(["touch", "c"])
    h1.cmd("touch d"); h1.popen("touch e", shell=True).wait(); h1.pexec("touch", "f")
    shutil.rmtree("logs"); os.makedirs("new/logs"); os.remove("logs/old")
    pathlib.Path("logs/old").write_text("7")
    subprocess.run(f"sudo tc qdisc add dev s1-eth1 root netem rate {open('logs/old').read()}mbit 2>&1", shell=True)
    h1.cmd("tc qdisc add dev h1-eth0 root netem delay 9ms || tc qdisc change dev h1-eth0 parent 5:1 netem delay 3ms")
    net["s1"].cmd("tc qdisc add dev s1-eth2 root netem delay 1ms")
    """
    topology = load(STARTED + dedent(source))
    # netem replaces h1's htb, so the fallback does not run.
    assert [get_bottleneck_rate(topology.network, *pair) for pair in (("h1", "h2"), ("h2", "h1"))] == [None, 7e6]
    assert compute_rtt(topology.network, "h1", "h2") == pytest.approx(0.010)
    assert {path.name for path in Path().iterdir()} == {"net.py", "e.yaml", "logs"}
    assert Path("logs/old").read_text() == "measured"


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        ("h1.cmd('tc qdisc add dev h1-eth0 root handle 1: netem rate 1mbit')", '"add" fails'),
        ("h1.cmd('for d in h1-eth0; do tc qdisc del dev $d root; done')", "shell constructs: line 10"),
        ("h1.cmd('tc qdisc add dev ifb0 root netem rate 1mbit')", "get no link's traffic: ifb0 on h1"),
        ("h1.cmd('sysctl -w net.ipv4.tcp_congestion_control=bbr')", "tcp_congestion_control"),
        ("os.system('ovs-vsctl del-port s1-eth1')", "not run: ovs-vsctl"),
        ("h1.popen('iperf -u -c 10.0.0.2')", "not run: iperf"),
        ("h1.cmd('tc qdisc add dev eth0 root netem rate 1mbit')", "eth0 on h1"),
        ("h1.cmd('ifconfig eth0 down'); h1.cmd('./shape.sh')", "not run: ifconfig down, shape.sh"),
        ("net['s1'].dpctl('add-flow', 'actions=drop')", "not run: ovs-ofctl"),
        ("threading.Thread(target=lambda: h1.cmd('./shape.sh')).start()", "not run in full"),
        ("while True: time.sleep(1)\nh2.intf().config(bw=1)", "loops without end"),
        (
            "try: float(h1.cmd('cat rtt')); h2.intf().config(bw=1)\nfinally: net.stop()",
            "line 10, where it raises ValueError",
        ),
        ("for _ in range(2): net.stop()", "only the first network"),
    ],
)
def test_what_is_dropped_is_a_warning(source: str, warning: str) -> None:
    topology = load(STARTED + source)
    assert get_bottleneck_rate(topology.network, "h1", "h2") == 5e6
    assert warning in get_warnings(topology)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("net = Mininet(SingleSwitchTopo())\ntry: 1 / 0\nfinally: net.stop()", "net.py:7: running the script failed"),
        ("p = argparse.ArgumentParser(); p.add_argument('--bw', required=True); p.parse_args()", "__main__,--bw=VALUE"),
        ("SingleSwitchTopo(10**9)", "the maximum is 10,000"),
    ],
)
def test_invalid_scripts(source: str, message: str) -> None:
    with pytest.raises(SpecError, match=message):
        load(source)


SHAPE = "tc qdisc add dev h2-eth0 root netem delay 9ms"


@pytest.mark.parametrize(
    "source",
    [
        "while True: time.sleep(1)",
        "input()",
        "try: float(h1.cmd('cat rtt'))\nfinally: net.stop()",
        "h1.cmd('(lsof -i :80 | tail -1); python3 server.py &'); h2.cmd('iperf -c 10.0.0.1'); h1.cmd('tc -s qdisc')",
        "os.system('ovs-vsctl set bridge s1 protocols=OpenFlow13'); net['s1'].dpctl('add-flow', 'actions=normal')",
        "h1.cmd('sysctl net.ipv4.tcp_congestion_control')",
        "def watch(): h1.cmd('ss -i')\nthreading.Thread(target=watch).start()",
        f"print(h2.cmd('{SHAPE}')); out = h2.cmd('tc qdisc show')\nif 'netem' not in out: print(out)",
        f"def run(text): return h2.cmd(text)\nout = run('uname'); out = run('{SHAPE}')",
        f"h2.cmd('tc qdisc del dev h2-eth0 root || true; {SHAPE}')",
        "h1.cmd('tc qdisc del dev h1-eth0 root && tc qdisc add dev h1-eth0 root netem delay 1ms')",
        "h2.intf().config(bw=20, delay='30ms', jitter='5ms', max_queue_size=200)",
    ],
)
def test_what_changes_no_result_is_no_warning(source: str) -> None:
    assert get_warnings(load(STARTED + source, server="h1")) == ""


@pytest.mark.parametrize(
    "source",
    [
        f"if h2.cmd('which tc').strip(): h2.cmd('{SHAPE}')",
        "for name in h2.cmd('ls /sys/class/net').split(): h2.cmd(f'tc qdisc add dev {name} root netem loss 1')",
        "out = os.popen('cat rate').read(); rate = float(out or 1); h2.intf().config(bw=rate)",
        f"def shape():\n if not has_tc(): return\n h2.cmd('{SHAPE}')\ndef has_tc(): return h2.cmd('which tc')\nshape()",
        f"try: subprocess.check_call('false')\nexcept Exception: h2.cmd({SHAPE.split()})",
        f"h2.cmd('tc qdisc show | grep -q netem || {SHAPE}')",
        f"h2.cmd('tc qdisc del dev h2-eth0 root && {SHAPE}')",
        f"h2.cmd('if test -e slow; then echo slow; {SHAPE}; fi')",
        "import helper; helper.shape(h2)",
    ],
)
def test_shaping_that_depends_on_a_command_warns(source: str) -> None:
    Path("helper.py").write_text(f"def shape(host):\n    if host.pexec('false')[2]: host.cmd('{SHAPE}')")
    assert "shaping may depend on the output or status" in get_warnings(load(STARTED + source))


@pytest.mark.parametrize(
    ("command", "rate", "rtt"),
    [
        ("add dev h1-eth0 root netem rate 1mbit", 1e6, 0),
        ("add dev h1-eth0 root htb || tc qdisc change dev h1-eth0 parent 5:1 netem delay 3ms", 5e6, 0.003),
    ],
)
def test_add_replaces_only_another_kind_of_qdisc(command: str, rate: float, rtt: float) -> None:
    topology = load(f"{STARTED}h1.cmd('tc qdisc {command}')", server="h1")
    assert get_bottleneck_rate(topology.network, "h1", "h2") == rate
    assert compute_rtt(topology.network, "h1", "h2") == pytest.approx(rtt)
    assert get_warnings(topology) == ""


def test_shaping_before_open_vswitch_starts_warns() -> None:
    source = STARTED.replace("net.start()", "os.system('tc qdisc add dev s1-eth1 root netem delay 1ms'); net.start()")
    assert "would undo when it starts: s1-eth1" in get_warnings(load(source))


def define_star(first_link: str, names: str = "h1 c1 c2") -> str:
    return f"""
    net = Mininet(link=TCLink)
    switch = net.addSwitch("s1")
    first, *others = map(net.addHost, {names.split()})
    net.addLink(first, switch, {first_link})
    for host in others:
        net.addLink(host, switch, bw=10)
    net.start()
    """


@pytest.mark.parametrize(("link", "matters"), [("bw=10", False), ("bw=100", True)])
def test_server_is_the_first_host_that_is_added(link: str, matters: bool) -> None:
    topology = load(define_star(link))
    assert (topology.network.server, topology.network.workers) == ("h1", ("c1", "c2"))
    assert ("guessed that h1" in get_warnings(topology)) == matters


@pytest.mark.parametrize(("delay", "is_limited"), [("5ms", False), ("20ms", True)])
def test_loss_warns_if_it_limits_tcp(delay: str, is_limited: bool) -> None:
    # At 1% loss, the window is 12 segments, or 18 kB. The paths hold 12.5 kB and 50 kB.
    topology = load(define_star(f"bw=10, delay='{delay}', loss=1"), server="h1")
    assert ("loses whole GSO packets" in get_warnings(topology)) == is_limited


def test_queue_that_packets_in_flight_fill_has_one_warning() -> None:
    topology = load(define_star("bw=20, delay='40ms', max_queue_size=20"), server="h1")
    (warning,) = get_warnings(topology).splitlines()
    assert "higher than in Mininet" in warning and "h1 to s1" in warning


def apply_tc(commands: str) -> tuple[Egress, list[str]]:
    ignored: list[str] = []
    tree = TcTree(Egress(), ignored.append)
    for command in commands.split(";"):
        words = command.split()
        tree.apply([*words[:2], "dev", "eth0", *words[2:]])
    return tree.to_egress(), ignored


@pytest.mark.parametrize(
    ("commands", "channel"),
    [
        ("qdisc add root netem delay 40ms loss random 1% rate 1Mbps", Channel(8e6, 0.04, loss=0.01)),
        ("qdisc add root netem delay 9ms 2ms distribution normal", Channel(delay=0.009, jitter=0.002)),
        ("qdisc add root netem delay 9ms; qdisc change root netem loss 50", Channel(loss=0.5)),
        ("qdisc add root handle 1: netem delay 500; qdisc add parent 1: tbf rate 1kibit burst 2k limit 9k",
         Channel(1024, 0.0005)),
        ("qdisc add root handle 1: htb default 12; class add parent 1: classid 1:1 htb rate 6mbit;"
         "class add parent 1:1 classid 1:12 htb rate 1mbit ceil 9mbit; qdisc add parent 1:12 netem delay 1s",
         Channel(6e6, 1)),
        ("qdisc add root handle 1: htb; class add parent 1: classid 1:1 htb rate 6mbit", Channel()),
        ("qdisc add root handle 1: htb; class add parent 1: classid 1:1 htb rate 6mbit;"
         "filter add parent 1: u32 match ip dst 0.0.0.0/0 flowid 1:1", Channel(6e6)),
        ("qdisc add root handle 1: netem; qdisc add parent 1:1 netem delay 1s; qdisc del root;"
         "qdisc add root handle 1: netem", Channel()),
    ],
)  # fmt: skip
def test_tc_commands(commands: str, channel: Channel) -> None:
    egress, ignored = apply_tc(commands)
    assert (egress.channel, ignored) == (channel, [])


def test_tc_queues_and_unsupported_options() -> None:
    assert apply_tc("qdisc add root tbf rate 8mbit burst 32kbit latency 50ms")[0].byte_limit == 50_000 + 4096
    assert apply_tc("qdisc add root netem delay 1ms gap 5")[1] == ['netem "gap 5"']
    for command in ("add root netem delay $D", "add root tbf rate 1mbit", "add parent 7:1 netem", "change root netem"):
        with pytest.raises(TcError):
            apply_tc(f"qdisc {command}")


def test_filter_per_destination_suggests_a_matrix() -> None:
    with pytest.raises(TcError) as error:
        apply_tc("qdisc add root handle 1: prio; filter add parent 1: u32 match ip dst 10.0.0.2/32 flowid 1:1")
    assert '"matrix"' in error.value.action


def test_host_names_of_the_script_work_in_other_sections() -> None:
    settings = [
        "compute={step: 50 ms, slowdown: {client_2: 3}, changes: [{at: 0.5 s, worker: client_1, slowdown: 2}]}",
        "algorithms=[{adpsgd: {graph: [[client_1, client_2]], passive: client_2}}]",
        "failures={'client_1, fl_server': 0.5 s}",
        "programs=[{run: 'true', on: fl_server}]",
        "engine=virtual",
    ]
    run, program = read_experiment(Path("e.yaml"), settings=settings).runs
    assert (run.compute.slowdown, run.algorithm.hyper["passive"]) == ((1, 3), "client-2")
    assert [failure.host for failure in run.failures] == ["client-1", "fl-server"]
    assert program.algorithm.programs[0].on == ("fl-server",)
    placement = place_groups(["client_2", "client_1"], run.locations, per_site=True, by="worker")
    assert placement is not None and placement.ranks == [[1], [0]]


def test_large_script_is_stored_by_column() -> None:
    network = load("topo = SingleSwitchTopo(1001)", "").network
    Path("net.py").write_text(HEADER + FEDERATION)
    run = replace(read_experiment(Path("e.yaml")).runs[0], network=network)
    text = write_spec_yaml(run)
    assert "network.script.ports: " in text and read_spec_yaml(text) == run


def test_guess_is_in_the_outputs_until_it_is_confirmed(tmp_path: Path) -> None:
    Path("net.py").write_text(HEADER + FEDERATION + "        self.addLink(self.addHost('web_server'), switch, bw=1)")
    guess = "guessed that fl-server is the server"
    assert f"Warning: Mininet script: {guess}" in run_cli(tmp_path, "run", "e.yaml").stdout
    assert guess in Path("results/e/report.html").read_text()
    assert run_cli(tmp_path, "run", "e.yaml", "--set", "network.server=fl_server").returncode == 0
    assert guess not in Path("results/e/report.html").read_text()


def test_runs_of_an_earlier_importer_open_and_conflict(tmp_path: Path) -> None:
    """The first importer stored no script, and chose the first host by name as the server."""
    Path("e.yaml").write_text(EXPERIMENT.replace("net.py", "net.py, server: client-1"))
    tb.run("e.yaml", progress=False)
    spec = Path("results/e/ssgd/seed=1/spec.yaml")
    spec.write_text(stored := re.sub(r"  script:\n(    .*\n)+", "", spec.read_text()))
    assert list(tb.load("results/e").runs["state"]) == ["done"]

    Path("e.yaml").write_text(EXPERIMENT)
    with pytest.raises(tb.UserError, match="replace=True"):
        tb.run("e.yaml", progress=False)
    tb.run("e.yaml", progress=False, replace=True)
    assert read_spec_yaml(spec.read_text()).network.server == "fl-server"
    assert Path("results/e-replaced-1/ssgd/seed=1/spec.yaml").read_text() == stored


def test_stored_run_keeps_the_version_of_its_importer(tmp_path: Path) -> None:
    tb.run("e.yaml", progress=False)
    spec = Path("results/e/ssgd/seed=1/spec.yaml")
    spec.write_text(stored := spec.read_text().replace("    version: 4\n", "    version: 3\n"))
    assert "version: 3" in stored
    assert run_cli(tmp_path, "report", "e.yaml").returncode == 0
    assert spec.read_text() == stored


def test_importer_key_is_refused() -> None:
    with pytest.raises(SpecError, match=r"network\.importer: .*remove this key"):
        read_experiment(Path("e.yaml"), settings=["network.importer=3"])
