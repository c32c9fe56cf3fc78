"""What controllers do to links: replacing their shaping, metering their traffic, and routing around them."""

import json
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
from testbed.record.run_dir import RunDir
from tests.support.cli import run_without_report

pytestmark = [
    pytest.mark.exhaustive,
    pytest.mark.usefixtures("kernel"),
    pytest.mark.skipif(check_sdn_dependencies() is not None, reason=str(check_sdn_dependencies())),
]

HEADER = """import subprocess
from ryu.app.simple_switch_13 import SimpleSwitch13
from ryu.controller import ofp_event
from ryu.controller.handler import MAIN_DISPATCHER, set_ev_cls
from ryu.lib import hub
class App(SimpleSwitch13):
    @set_ev_cls(ofp_event.EventOFPStateChange, MAIN_DISPATCHER)
    def connect(self, ev):
        switch, parser = ev.datapath, ev.datapath.ofproto_parser
"""
METER = """        band = parser.OFPMeterBandDrop(rate=2000, burst_size=400)
        flags = switch.ofproto.OFPMF_KBPS | switch.ofproto.OFPMF_BURST
        switch.send_msg(parser.OFPMeterMod(switch, flags=flags, meter_id=1, bands=[band]))
        output = parser.OFPActionOutput(switch.ofproto.OFPP_NORMAL)
        forward = parser.OFPInstructionActions(switch.ofproto.OFPIT_APPLY_ACTIONS, [output])
        switch.send_msg(parser.OFPFlowMod(switch, priority=9, instructions=[parser.OFPInstructionMeter(1), forward]))
"""
QOS = "ovs-vsctl set port a-eth2 qos=@q -- --id=@q create qos type=linux-htb other-config:max-rate=20000000"
POLICING = "ovs-vsctl set interface a-eth1 ingress_policing_rate=50000"
LINK = {"between": ["a", "b"], "bandwidth": "20 Mbit/s", "rtt": "40 ms"}
SITES = {"a": {"hosts": ["server"], "lan": {"delay": "1 ms"}}, "b": {"hosts": ["w1"]}}
SLOWDOWN = {"at": "25 s", "site": "b", "slowdown": 2}


def train(directory: Path, application: str = "", **keys: Any) -> str:
    """Run FedAvg for 30 s with messages of 500 kB, and return the output."""
    network = {"sites": SITES, "links": [LINK], "server": "server", **keys}
    if application:
        (directory / "app.py").write_text(HEADER + application)
        network["controller"] = "./app.py"
    experiment = {
        "network": network,
        "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.1, "payload": "500 kB"},
        "compute": {"step": "20 ms"},
        "algorithms": ["fedavg"],
        "horizon": {"time": "30 s", "target": "99%"},
    }
    (directory / "x.yaml").write_text(json.dumps(experiment))
    result = run_without_report(directory, "x.yaml")
    return " ".join((result.stdout + result.stderr).split())


@pytest.mark.parametrize(
    ("command", "delay", "events", "port"),
    [(QOS, 0, [], "a>b"), (QOS, 22, [], "a>b"), (QOS, 22, [SLOWDOWN], "a>b"), (POLICING, 0, [], "server>r_a")],
    ids=["at once", "during training", "before an event", "policing"],
)
def test_replaced_shaping_fails_the_run(tmp_path: Path, command: str, delay: int, events: list, port: str) -> None:
    output = train(tmp_path, f"        hub.spawn_after({delay}, subprocess.run, {command.split()})\n", events=events)
    assert f"the controller replaced the shaping of port {port}" in output
    assert not RunDir(tmp_path / "results/x/fedavg/seed=1").done


def test_meter_limits_the_rate_and_events_still_apply(tmp_path: Path) -> None:
    output = train(tmp_path, METER, events=[SLOWDOWN, {"at": "27 s", "site": "b", "cut": True, "duration": "1 s"}])
    run_dir = RunDir(tmp_path / "results/x/fedavg/seed=1")
    assert run_dir.done, output
    messages = pd.read_parquet(run_dir.table_path("messages")).query("bytes > 400_000")
    assert (messages["arrived"] - messages["sent"]).median() == pytest.approx(8 * 500e3 / 2e6, rel=0.25)


def test_link_that_was_routed_around_is_not_the_limit(tmp_path: Path) -> None:
    backup = [LINK | {"between": [site, "relay"], "bandwidth": "2 Mbit/s"} for site in "ab"]
    cut = {"at": "1 s", "between": ["a", "b"], "cut": True}
    output = train(tmp_path, sites=SITES | {"relay": {}}, links=[LINK, *backup], forwarding="sdn", events=[cut])
    assert "the network" in output and "(down)" not in output
