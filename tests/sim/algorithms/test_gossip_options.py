"""AD-PSGD and NetMax with other options than the defaults, few or many workers, and irregular graphs."""

from types import SimpleNamespace

import pytest

from algorithms import adpsgd, netmax
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.edited_project import Project
from tests.support.quadratic import get_notes, solve

STAR = (("w1", "w2"), ("w1", "w3"), ("w1", "w4"))


def name_workers(count):
    return [f"w{rank + 1}" for rank in range(count)]


@pytest.mark.parametrize("weight", [0.1, 0.35])
def test_netmax_mixes_with_the_initial_weight_until_it_has_a_policy(weight):
    result, _ = solve(netmax.NetMax, netmax.Hyper(period=0, initial_weight=weight), workers=3, horizon=1.0)
    weights = get_notes(result, "weight")
    assert weights and weights == pytest.approx([weight] * len(weights))


@pytest.mark.parametrize(("workers", "graph"), [(2, "complete"), (4, STAR)], ids=["pair", "star"])
def test_every_netmax_worker_gets_a_policy_on_the_edges(workers, graph):
    result, _ = solve(netmax.NetMax, netmax.Hyper(period=1.0, graph=graph), workers=workers, horizon=4.0)
    chances = [row for row in result.notes if row["name"] == "chance" and row["node"] != row["peer"]]
    edges = {(row["node"], row["peer"]) for row in chances if row["value"] > 0}
    assert edges == {pair for edge in STAR[: workers - 1] for pair in (edge, edge[::-1])}


@pytest.mark.parametrize(("size", "offsets"), [(4, [1, 3]), (10, [1, 3, 5, 9]), (16, [1, 3, 5, 9]), (7, [1, 3, 5])])
def test_exponential_graph_has_the_offsets_of_the_paper(size, offsets):
    workers = name_workers(size)
    graph = adpsgd.Hyper().build_graph("exponential", workers, [workers])
    for rank, worker in enumerate(workers):
        ranks = {rank + sign * offset for offset in offsets for sign in (1, -1)}
        if size % 2 == 0:  # an odd ring does not wrap around
            ranks = {other % size for other in ranks}
        assert set(graph[worker]) == {workers[other] for other in ranks if 0 <= other < size}


@pytest.mark.parametrize(
    ("dead", "lost", "expected"),
    [
        ("w2", "w2", ["w3"]),
        ("w2 w3", "w2", ["w4"]),
        ("w6 w5", "w6", ["w4"]),
        ("w4", "w4", ["w5"]),
        ("w2 w3 w4 w5 w6", "w2", []),
    ],
)
def test_adpsgd_bridges_lost_neighbours_with_the_next_live_worker(dead, lost, expected):
    node = SimpleNamespace(workers=name_workers(6), name="w1", rank=0, is_alive=lambda name: name not in dead.split())
    assert adpsgd.find_next_live(node, lost) == expected


def test_passive_must_be_a_worker(tmp_path):
    project = Project(tmp_path, algorithms=[{"adpsgd": {"passive": "w2"}}])
    assert read_experiment(project.file).runs[0].algorithm.hyper == {"passive": "w2"}
    project.edit(algorithms=[{"adpsgd": {"passive": "w3"}}])
    with pytest.raises(SpecError, match='"w3" is not a worker'):
        read_experiment(project.file)
