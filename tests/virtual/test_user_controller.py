"""Tests for users' Ryu applications on real switches."""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
import yaml

from testbed.analysis.comparison import Comparison, summarise_sweep
from testbed.analysis.figures.sweeps.sweep_curves import compares_controllers, plot_sweep_curves
from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
from testbed.paths import EXPERIMENTS
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.spec.network.topology import parse_topology
from tests.support.cli import print_comparison, run_without_report
from tests.support.guest import SCRIPTS, assert_equal_records, boot, write_plan
from tests.support.timeout import TIMEOUT

pytestmark = [
    pytest.mark.exhaustive,
    pytest.mark.skipif(check_sdn_dependencies() is not None, reason=str(check_sdn_dependencies())),
]

IMPORTS = """import json, os; from ryu.base.app_manager import RyuApp; from ryu.lib import hub
from ryu.controller import ofp_event; from ryu.controller.handler import set_ev_cls
"""
TOPO = """
from mininet.topo import Topo
class Pair(Topo):
    def build(self):
        s4, s7 = self.addSwitch("s4"), self.addSwitch("s7", dpid="1f")
        self.addLink(s4, s7, delay="10ms")
        self.addLink(self.addHost("h1"), s4, delay="1ms")
        self.addLink(self.addHost("h2", ip="192.168.0.9/24", mac="02:00:00:00:00:AA"), s4, port2=9, delay="2ms")
        self.addLink(self.addHost("h3"), s7, delay="3ms")
"""
MONITOR = """from ryu.app import simple_switch_13
from ryu.app.wsgi import ControllerBase
from ryu.exception import RyuException
from survey import survey
class Monitor(simple_switch_13.SimpleSwitch13):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        hub.spawn(self.poll)
        self.period = json.load(open("period.json"))
    def poll(self):
        while not hub.Event().wait(self.period):
            with open("seen.json", "w") as file:
                json.dump(survey(self), file)
"""
SURVEY = """from ryu.topology.api import get_all_host, get_all_link
def survey(app):
    hosts = sorted([*host.ipv4, host.mac, host.port.dpid, host.port.port_no] for host in get_all_host(app))
    return {"hosts": hosts, "links": sorted([link.src.dpid, link.src.port_no] for link in get_all_link(app))}
"""
NORMAL = """class Normal(RyuApp):
    OFP_VERSIONS = [1]
    @set_ev_cls(ofp_event.EventOFPSwitchFeatures)
    def install(self, ev):
        switch, parser = ev.msg.datapath, ev.msg.datapath.ofproto_parser
        switch.send_msg(parser.OFPFlowMod(switch, actions=[parser.OFPActionOutput(switch.ofproto.OFPP_NORMAL)]))
"""
CRASH = """class Crash(RyuApp):
    def start(self):
        hub.spawn_after(15, lambda: 1 / 0)
"""
BROKEN = """class Broken(RyuApp):
    @set_ev_cls(ofp_event.EventOFPSwitchFeatures)
    def install(self, ev):
        raise KeyError("table")
"""
LOOP = TOPO.replace(', delay="10ms")', '); s9 = self.addSwitch("s9"); self.addLink(s9, s4); self.addLink(s9, s7)')
CASES = {
    "monitor": (TOPO, MONITOR, []),
    "crash": (TOPO, CRASH, ["ryu.app.simple_switch"]),
    "storm": (LOOP, NORMAL, []),
    "broken": (TOPO, BROKEN, []),
}


def run_cases(kernel: Path, root: Path, *names: str) -> Any:
    plans = []
    for name in names:
        topo, application, others = CASES[name]
        directory = root / name
        directory.mkdir()
        files = {"topo.py": topo, "app.py": IMPORTS + application, "survey.py": SURVEY, "period.json": "1"}
        for file, text in files.items():
            (directory / file).write_text(text)
        topology = parse_topology({"use": "./topo.py", "controller": ["./app.py", *others]}, [], directory)
        plans.append(write_plan(directory, topology.network))
    return boot(kernel, root, SCRIPTS / "run_controllers.py", *plans, timeout=TIMEOUT)


def test_application_sees_the_scripts_network(kernel: Path, tmp_path: Path) -> None:
    result = run_cases(kernel, tmp_path, "monitor")["monitor"]
    assert result["error"] is None and "controller-errors.json" not in result, result
    assert json.loads(result["seen.json"]) == {
        "hosts": [
            ["10.0.0.1", "00:00:00:00:00:01", 4, 2],
            ["10.0.0.3", "00:00:00:00:00:03", 31, 2],
            ["192.168.0.9", "02:00:00:00:00:aa", 4, 9],
        ],
        "links": [[4, 1], [31, 1]],
    }
    rtts = [result["rtts"][pair] for pair in ("h1>h2", "h1>h3", "h3>h2")]
    assert rtts == pytest.approx([0.006, 0.028, 0.030], abs=1e-4)


def test_failures_name_their_cause(kernel: Path, tmp_path: Path) -> None:
    results = run_cases(kernel, tmp_path, "crash", "storm", "broken")
    assert results["crash"]["rtts"]["h1>h3"] == pytest.approx(0.028, abs=1e-4)  # over OpenFlow 1.0
    assert "crashed: app.py:5: ZeroDivisionError" in results["crash"]["error"]
    assert "Traceback" in results["crash"]["controller.log"]
    assert "broadcast storm" in results["storm"]["error"]
    assert "6 of 6 pairs of hosts unreachable" in results["broken"]["error"]
    assert "app.py:6: KeyError: 'table'" in results["broken"]["error"]


def test_example_takes_the_detour_and_repeats(kernel: Path, tmp_path: Path) -> None:
    experiment = yaml.safe_load((EXPERIMENTS / "controller/detour.yaml").read_text())
    experiment["network"]["controller"] = experiment.pop("matrix")["network.controller"]["detour"]
    experiment["network"]["controller"]["use"] = ["./detour.py", "./broken.py"]
    horizon = {"time": "5 s", "evaluate_every": "500 ms", "target": "20%"}
    experiment |= {"algorithms": ["ssgd"], "seeds": [1], "horizon": horizon}
    runs = []
    for project in (tmp_path / "a", tmp_path / "another" / "place"):
        shutil.copytree(EXPERIMENTS / "controller", project)
        (project / "broken.py").write_text(IMPORTS + BROKEN)
        (project / "detour.yaml").write_text(yaml.safe_dump(experiment, sort_keys=False))
        result = run_without_report(project, "detour.yaml")
        assert result.returncode == 0, result.stdout + result.stderr
        runs.append(RunDir(project / "results/detour/ssgd/seed=1"))
    assert_equal_records(*runs)

    links = pd.read_parquet(runs[0].table_path("links")).pivot_table("bytes", "time", "port")
    messages = pd.read_parquet(runs[0].table_path("messages"))
    eastwards = messages[messages["target"].isin(["w3", "w4"]) & (messages["sent"] > 2)]["bytes"].sum()
    assert links["west>north"][0.5] < 1000  # only LLDP
    assert links["west>north"][5.0] > eastwards > 500_000
    output = " ".join(print_comparison(tmp_path / "a", "results/detour").stdout.split())
    assert "continued after errors in 1 of 1 runs (broken.py:6: KeyError" in output
    assert "the network" in output and "west" not in output  # the full link is not the one that training uses

    _assert_curves_are_compared(tmp_path / "a" / "results")


def _assert_curves_are_compared(results: Path) -> None:
    """Plot the run against a copy of itself that has no controller."""
    records = load_results(results, "detour")
    specs = {key: replace(run, network=replace(run.network, controller=None)) for key, run in records.specs.items()}
    configs = [
        ({"controller": "detour"}, Comparison(records)),
        ({"controller": "none"}, Comparison(replace(records, specs=specs))),
    ]
    assert compares_controllers(configs) and not compares_controllers(configs[:1])
    figure = plot_sweep_curves(summarise_sweep("detour", configs), configs)
    assert [line.get_label() for line in figure.axes[0].lines[:2]] == ["controller: detour", "controller: none"]
