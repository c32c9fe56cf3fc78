"""Tests of the warnings about conditions in which results are known to mislead, on simulated runs."""

from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison
from testbed.engines.preflight import require_engines
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.tools.dashboard.summary import load_summary
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

LINKS = {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}
STAR = {"preset": "star", "workers": 3, "links": LINKS}
WORKLOAD = {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1}
REPLICAS = """
from dataclasses import dataclass
from itertools import count

from testbed.api import Algorithm, Group, GroupOptions

@dataclass(frozen=True)
class Hyper(GroupOptions):
    reads_early: bool = False

class Mine(Algorithm[Hyper]):
    Hyper = Hyper
    fault_tolerance = "quorum"

    async def worker(self, node):
        model, optimiser = node.initial_model(), node.optimiser()
        group = Group(node, self.hyper, [model], optimiser)
        while True:
            gradient = (await node.gradient(model)).vector + (await node.gradient(model)).vector
            lr = node.lr
            mean = await group.average(lambda version: (f"sum {version}", None), gradient)
            optimiser.step(model, mean, lr if self.hyper.reads_early else node.lr)
            group.snapshot(model)
"""
LOCKING = """
from itertools import count

from testbed.api import Algorithm

class Mine(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        node.on_exchange(model.copy, lambda message: None)
        for step in count(1):
            await node.exchange(str(node.rng.choice(node.peers)))
            node.snapshot(model, step)
"""


def find_caveats(directory: Path, **sections):
    experiment = {
        "engine": "sim", "network": STAR, "workload": WORKLOAD, "compute": {"step": "50 ms"}, "algorithms": ["ssgd"],
        "horizon": {"time": "3 s", "evaluate_every": "1 s", "target": "99%"}, **sections,
    }  # fmt: skip
    runs = read_document(Document("x", experiment), directory / "x.yaml").runs
    executor = LocalExecutor(require_engines(runs), jobs=1, timeout=TIMEOUT)
    executor.run([(run, RunDir.for_run(directory, run)) for run in runs], lambda _: None, keep_going=False)
    results = load_results(directory, "x")
    assert results.lost.empty
    return Comparison(results).caveats


def list_subjects(kind: str, directory: Path, **sections):
    return [caveat.subject for caveat in find_caveats(directory, **sections) if caveat.kind == kind]


@pytest.mark.parametrize(("network", "warns"), [
    ({"links": LINKS | {"loss": "0.4%"}}, False),
    ({"links": LINKS | {"loss": "0.8%"}}, True),  # a path has two links
    ({"lan": {"loss": "3%"}}, True),
    ({"events": [{"at": "0.5 s", "site": "site2", "loss": "3%"}]}, True),
    ({"events": [{"at": "0.5 s", "site": "site2", "loss": "3%", "duration": "0.5 s"}]}, False),
])  # fmt: skip
def test_heavy_loss(network, warns, tmp_path):
    assert bool(list_subjects("loss", tmp_path, network=STAR | network)) == warns


def test_replicas_that_use_different_rates(tmp_path):
    (file := tmp_path / "mine.py").write_text(REPLICAS)
    algorithms = [{"use": str(file), "label": "early", "reads_early": True}, {"use": str(file), "quorum": 2}]
    sections = {"workload": WORKLOAD | {"lr_warm_up": 10_000}, "failures": {"w2": "1.5 s"}}
    sections["compute"] = {"step": "50 ms", "slowdown": {"w1": 3}}  # equally fast workers read equal rates
    assert list_subjects("replicas", tmp_path / "results", algorithms=algorithms, **sections) == [("early",)]


def test_recurring_slowdown_that_misses_the_traffic(tmp_path):
    """In a mesh, SSGD uses only the server's links, and all-reduce uses the ring of workers."""
    events = [{"every": "1 s", "slowdown": [2, 10], "between": ["site2", "site3"]}]
    network = {"preset": "mesh", "workers": 3, "link": LINKS, "events": events}
    subjects = list_subjects("events", tmp_path, network=network, algorithms=["ssgd", "allreduce", "local"])
    assert subjects == [("ssgd",)]
    assert any("recurring slowdown" in line for line in load_summary(tmp_path / "x", (), "").warnings)


def test_slowed_link_that_only_control_messages_cross(tmp_path):
    """w1 and w3 are on the same side of the bipartite graph, but w3 reports to the monitor at site1."""
    events = [{"at": "0 s", "slowdown": 20, "between": ["site1", "site3"]}]
    network = {"preset": "mesh", "workers": 4, "link": LINKS, "events": events}
    algorithms = ["netmax", {"use": "netmax", "label": "bipartite", "graph": "bipartite"}]
    caveats = find_caveats(tmp_path, network=network, algorithms=algorithms)
    (caveat,) = (caveat for caveat in caveats if caveat.kind == "events")
    assert (caveat.subject, caveat.severity) == (("bipartite",), "warning")
    assert "site1\N{EN DASH}site3" in caveat.text


def test_run_that_never_had_a_policy(tmp_path):
    late = {"use": "netmax", "label": "late", "solver": "grid"}
    without_monitor = {"use": "netmax", "label": "uniform", "period": 0}
    assert list_subjects("policy", tmp_path, algorithms=["netmax", late, without_monitor]) == [("late",)]


def test_algorithms_that_stall_after_a_crash(tmp_path):
    names = ["pipeline", "splitfed", "streamed_aggregation"]
    sections = {"workload": WORKLOAD | {"model": "mlp"}, "failures": {"w2": "1.5 s"}, "algorithms": names}
    caveats = find_caveats(tmp_path, **sections)
    assert (
        sorted(label for item in caveats if item.kind == "stall" and "w2" in item.text for label in item.subject)
        == names
    )


def test_waits_for_locked_partners_are_named(tmp_path):
    (tmp_path / "locking.py").write_text(LOCKING)
    algorithms = [{"use": "adpsgd", "label": graph, "graph": graph} for graph in ("complete", "bipartite")]
    algorithms.append("./locking.py")
    assert list_subjects("contention", tmp_path, network=STAR | {"workers": 6}, algorithms=algorithms) == [("locking",)]
