"""A Mininet script and its controller run together, as in the project's directory under `ryu-manager`."""

import base64
from pathlib import Path

import pytest

from testbed.analysis.checks.network import find_controller_caveats
from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
from testbed.record import load_results
from tests.support.cli import run_cli, run_without_report

pytestmark = [
    pytest.mark.exhaustive,
    pytest.mark.skipif(check_sdn_dependencies() is not None, reason=str(check_sdn_dependencies())),
]

SCRIPT = """\
import json, pathlib, time
from mininet.net import Mininet
from mininet.topo import SingleSwitchTopo
net = Mininet(SingleSwitchTopo(2), autoSetMacs=True, autoStaticArp=True)
net.start()
pathlib.Path("ports.json").write_text(json.dumps({host.MAC(): port for port, host in enumerate(net.hosts, 1)}))
pathlib.Path("../outside/size").write_text("size 1")
pathlib.Path("private").write_text("EXPORTED".lower() + "-mar")
pathlib.Path("date").write_text(str(time.time()))
"""
APPLICATION = """\
import json, os, pathlib
from ryu.app.wsgi import ControllerBase, WSGIApplication, route
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event
from ryu.lib import hub
ROOT = pathlib.Path(__file__).parents[1]

class Status(ControllerBase):
    @route("status", "/status")
    def get(self, request): pass

class Unicast(RyuApp):
    OFP_VERSIONS = [4]
    _CONTEXTS = {"wsgi": WSGIApplication}

    def __init__(self, wsgi):
        super().__init__()
        wsgi.register(Status, {"app": self})
        with open("logs/app.log", "a") as log:
            print((ROOT.parent / "outside/size").read_text(), open("mode.txt").read(), file=log)
        hub.spawn(self.watch)

    def watch(self):
        while not os.path.exists("signal"):
            hub.sleep(0.5)
        self.logger.error("signal", exc_info=KeyError("saw the signal"))

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures)
    def install(self, event):
        switch, make = event.msg.datapath, event.msg.datapath.ofproto_parser
        for mac, port in json.loads(pathlib.Path("ports.json").read_text()).items():
            actions = [make.OFPActionSetQueue(1), make.OFPActionOutput(port)]
            steps = [make.OFPInstructionActions(switch.ofproto.OFPIT_APPLY_ACTIONS, actions)]
            switch.send_msg(make.OFPFlowMod(switch, match=make.OFPMatch(eth_dst=mac), instructions=steps))
"""
EXPERIMENT = """\
network: {use: "./net.py:__main__", controller: ./apps/unicast.py, bandwidth: 2 Mbit/s, default_delay: 1 ms}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 200 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 1 s, target: 50%}
"""
FILES = {
    "net.py": SCRIPT,
    "apps/unicast.py": APPLICATION,
    "e.yaml": EXPERIMENT,
    "logs/app.log": "earlier measurements\n",
    "mode.txt": "fast",
    "ports.json": "{}",
}


@pytest.fixture
def project(kernel: Path, tmp_path: Path) -> Path:
    (tmp_path / "outside").mkdir()
    root = tmp_path / "my project, v2"
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def test_exec_prints_warnings_and_programs_can_signal_the_controller(project: Path) -> None:
    result = run_cli(project, "exec", "e.yaml", "--hosts", "h1", "--", "sh", "-c", "touch apps/signal; ping -c 4 h2")
    assert " 0% packet loss" in result.stdout, result.stderr
    for text in ("set_queue", "REST interface", "saw the signal"):
        assert result.stderr.count(text) == 1, result.stderr


def test_runs_follow_the_exports_and_change_no_files(project: Path) -> None:
    log = project / "results/e/ssgd/seed=1/logs/app.log"

    def run() -> int:
        result = run_without_report(project, "e.yaml")
        assert result.returncode == 0, result.stdout + result.stderr
        return log.stat().st_mtime_ns

    first = run()
    assert log.read_text() == "size 1 fast\n"
    files = {path: path.read_bytes() for path in project.parent.rglob("*") if path.is_file()}
    own = {path: content.decode() for path, content in files.items() if not path.is_relative_to(project / "results")}
    assert own == {project / name: text for name, text in FILES.items()}
    for marker in (b"exported-mar", base64.b64encode(b"exported-mar")):
        assert [path for path, content in files.items() if marker in content] == []
    rest, queues = find_controller_caveats(load_results(project / "results", "e"))
    assert "REST" in rest.text and "set_queue" in queues.text
    assert run() == first  # although the exported date differs

    (project / "net.py").write_text(SCRIPT.replace("size 1", "size 2"))
    run()
    assert log.read_text() == "size 2 fast\n"
    (project / "mode.txt").write_text("slow")
    run()
    assert log.read_text() == "size 2 slow\n"
