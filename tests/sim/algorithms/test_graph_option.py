"""Tests for the `graph` option that the gossip algorithms share."""

from dataclasses import replace

import pytest

from testbed.analysis.comparison import summarise
from testbed.api import find_live_neighbours
from testbed.network.model import Channel
from testbed.network.presets import UNSHAPED, mesh
from testbed.node.algorithm_loader import find_algorithm
from testbed.record.results import load_results
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import AlgorithmConfig
from tests.support.quadratic import solve
from tests.support.result_factory import FakeRun

pytestmark = pytest.mark.exhaustive

NAMES = ("adpsgd", "adpsgd_pull", "dpsgd", "dse_sgd", "hop", "netmax", "planned_gossip")
EXPERIMENT = """
network: {preset: mesh, workers: 4, link: {bandwidth: 10 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 2 s, evaluate_every: 1 s, target: 90%}
engine: sim
"""


def find_edges(name, graph, start=0.0, **options):
    """Return the pairs of workers that exchange models after `start`, as strings such as "12"."""
    cls = find_algorithm(AlgorithmConfig(name, name))
    hyper = cls.Hyper(graph=graph, **({"period": 0.5, "grid": 3} if name == "netmax" else {}))
    result, _ = solve(cls, hyper, horizon=start + 2.0, **options)
    models = (row for row in result.messages if row["bytes"] > 2600 and row["arrived"] > start)
    return {"".join(sorted(row["source"][1] + row["target"][1])) for row in models}


@pytest.mark.parametrize("name", NAMES)
def test_models_travel_only_along_the_edges(name):
    assert find_edges(name, (("w1", "w3"), ("w3", "w2"), ("w4", "w3"))) == {"13", "23", "34"}


@pytest.mark.parametrize(
    ("graph", "expected"), [("bipartite", "12 14 23 34"), ("complete", "12 13 14 23 24 34"), ("ring", "12 23 34 14")]
)
@pytest.mark.parametrize("name", ["adpsgd", "netmax"])
def test_named_graphs_are_the_same_for_both_core_algorithms(name, graph, expected):
    assert find_edges(name, graph) == set(expected.split())


@pytest.mark.parametrize("name", ["adpsgd", "dpsgd", "netmax"])
def test_measured_ring_avoids_the_slow_links_of_the_ranked_ring(name):
    fast, slow = Channel(None, 0.002), Channel(None, 0.1)
    network = mesh(4, UNSHAPED, (fast, fast))
    is_slow = {("site1", "site2"), ("site3", "site4")}.__contains__
    links = [
        replace(link, forward=slow, backward=slow) if is_slow((link.a, link.b)) else link for link in network.links
    ]
    assert find_edges(name, "measured", 2.0, network=replace(network, links=tuple(links))) == {"13", "23", "24", "14"}


def test_lost_neighbours_are_replaced_with_theirs():
    path = {"a": ["b"], "b": ["a", "c"], "c": ["b", "d"], "d": ["c", "e"], "e": ["d"]}
    assert find_live_neighbours(path, "a", lambda name: name not in "bc") == ["d"]


@pytest.mark.parametrize(
    ("graph", "message"),
    [
        ("[[w1, w2], [w3, w4]]", "no path joins w1 and w3"),
        ("[[w1, w2], [w2, w9]]", '"w9" is not a worker; use one of w1, w2, w3, w4'),
        ("[[w1, w1]]", "joins a worker to itself"),
        ("rign", "ring"),
        ("[w1, w2]", "pairs of workers such as"),
    ],
)
def test_invalid_graph_gives_one_error(tmp_path, graph, message):
    (tmp_path / "x.yaml").write_text(f"{EXPERIMENT}algorithms: [{{netmax: {{graph: {graph}}}}}]")
    with pytest.raises(SpecError, match=message) as error:
        read_experiment(tmp_path / "x.yaml")
    assert str(error.value).count("x.yaml") == 1


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        ("[adpsgd, netmax, ssgd]", [("warning", "(AD-PSGD: ring, NetMax: complete)")]),
        ("[adpsgd, {netmax: {graph: [[w1, w2], [w2, w3], [w3, w4], [w4, w1]]}}]", []),
        ("[{adpsgd: {graph: exponential}}, hop]", [("warning", "despite the name")]),
        ("[dpsgd, {dpsgd: {label: all, graph: complete}}]", [("note", "(D-PSGD: ring, all: complete)")]),
    ],
)
def test_comparison_says_when_graphs_differ(tmp_path, entries, expected):
    (tmp_path / "x.yaml").write_text(f"{EXPERIMENT}fair: false\nalgorithms: {entries}")
    specs = {(run.algorithm.label, 1): run for run in read_experiment(tmp_path / "x.yaml").runs}
    for label, seed in specs:
        FakeRun(label, seed, [(1.0, 0.9)]).write(tmp_path)
    caveats = summarise(replace(load_results(tmp_path, "demo"), specs=specs)).caveats
    found = [caveat for caveat in caveats if caveat.kind == "graph"]
    assert len(found) == len(expected)
    assert all(
        c.severity == severity and c.text.endswith(end) for c, (severity, end) in zip(found, expected, strict=True)
    )
