"""Tests for AD-PSGD."""

from collections import Counter
from dataclasses import replace
from itertools import combinations

import numpy as np
import pytest

from algorithms.adpsgd import ADPSGD, Hyper
from testbed.network.model import Channel
from testbed.network.presets import UNSHAPED, mesh, star
from testbed.record.caveat import decode_caveat
from tests.support.gossip import FINAL_VERSION, ConstantGradient, perturb, with_perturbed_init
from tests.support.marks import mark_exhaustive
from tests.support.quadratic import Quadratic, get_models, get_notes, solve

LINK = Channel(20e6, 0.03)
"""Link slow enough for local steps to overlap with exchanges."""


@pytest.mark.parametrize("graph", ["ring", "exponential", "complete"])
@pytest.mark.parametrize(
    ("workers", "options"), [(2, {}), (5, {}), (8, {}), (8, {"at_once": False}), (5, {"wait_free": False})]
)
def test_averaging_preserves_sum_and_gradients(workers: int, options: dict[str, bool], graph: str) -> None:
    problem, steps = ConstantGradient(workers), 100
    result, _ = solve(
        with_perturbed_init(ADPSGD, steps), Hyper(graph, **options),  # type: ignore[arg-type]
        workers=workers, problem=problem, horizon=200.0,
        speeds=tuple(1 + 0.3 * rank for rank in range(workers)), network=star([(LINK, LINK)] * workers),
    )  # fmt: skip
    total = sum(get_models(result, f"w{rank + 1}")[FINAL_VERSION].astype(np.float64) for rank in range(workers))
    initial = sum(perturb(problem.initial, rank).astype(np.float64) for rank in range(workers))
    applied = problem.workload.lr * steps * problem.direction.sum(axis=0)
    assert len(get_notes(result, "averaged")) > 20
    np.testing.assert_allclose(total, initial - applied, rtol=0, atol=2e-3)


@pytest.mark.parametrize("graph", mark_exhaustive(["ring", "exponential", "complete"], keep={"ring"}))
@pytest.mark.slow
def test_converges_to_initial_mean_without_gradients(graph: str) -> None:
    problem = ConstantGradient(8, strength=0.0)
    result, _ = solve(with_perturbed_init(ADPSGD, 600), Hyper(graph), workers=8, problem=problem, horizon=200.0)  # type: ignore[arg-type]
    mean = np.mean([perturb(problem.initial, rank) for rank in range(8)], axis=0)
    for rank in range(8):
        np.testing.assert_allclose(get_models(result, f"w{rank + 1}")[FINAL_VERSION], mean, rtol=0, atol=1e-3)


def test_exchange_averages_both_models() -> None:
    """The only gradient is zero, so exchanges after the first have no effect."""
    problem = ConstantGradient(2, strength=0.0)
    result, _ = solve(with_perturbed_init(ADPSGD, 1), workers=2, problem=problem, horizon=60.0)
    mean = (perturb(problem.initial, 0) + perturb(problem.initial, 1)) / 2
    assert len(get_notes(result, "averaged")) >= 2
    for node in ("w1", "w2"):
        np.testing.assert_allclose(get_models(result, node)[FINAL_VERSION], mean, rtol=0, atol=1e-6)


def test_graph_is_bipartite_and_connected() -> None:
    workers = [str(rank) for rank in range(9)]
    for size in range(2, 10):
        for graph, max_degree in (("ring", 2), ("exponential", 9)):
            algorithm = ADPSGD(Hyper(graph))  # type: ignore[arg-type]
            edges = [
                (rank, int(peer)) for rank in range(1, size, 2) for peer in algorithm.neighbours(workers[:size], rank)
            ]
            assert all(peer % 2 == 0 and 0 <= peer < size for _, peer in edges)
            assert all(sum(source == rank for source, _ in edges) <= max_degree for rank in range(size))
            reached, frontier = {0}, {0}  # breadth-first search
            while frontier:
                frontier = {b for a, b in [*edges, *(e[::-1] for e in edges)] if a in reached} - reached
                reached |= frontier
            assert reached == set(range(size)), (graph, size)


def test_neighbours_of_eight_workers() -> None:
    workers = [f"w{rank + 1}" for rank in range(8)]
    assert ADPSGD(Hyper("ring")).neighbours(workers, 1) == ["w1", "w3"]
    assert ADPSGD(Hyper("ring")).neighbours(workers, 7) == ["w1", "w7"]
    # Offsets 1, 3 and 5 from rank 1, in both directions modulo 8, give ranks 0, 2, 4 and 6.
    assert ADPSGD(Hyper("exponential")).neighbours(workers, 1) == ["w1", "w3", "w5", "w7"]


@pytest.mark.slow
def test_only_active_workers_block() -> None:
    """An exchange takes a 2 s RTT plus 11 ms (2,648 bytes at 2 Mbit/s); a step takes 20 ms."""
    slow = Channel(2e6, 0.5)
    for ahead, active in ((1, 1 / 2.01), (3, 3 / 2.01), (0, 1 / 0.02)):
        result, _ = solve(
            ADPSGD, Hyper(ahead=ahead, passive="w1"), workers=2, network=star([(slow, slow)] * 2), horizon=60.0
        )
        nodes = [snapshot.node for snapshot in result.snapshots if snapshot.time > 20]  # skip connection setup
        assert nodes.count("w1") == pytest.approx(40 / 0.02, abs=2)
        assert nodes.count("w2") == pytest.approx(40 * active, abs=ahead + 2)


def test_replying_worker_waits_unless_wait_free() -> None:
    """A reply and its receipt take a 2 s RTT, as does an exchange. At most two gradients overlap it, not 100."""
    slow = Channel(2e6, 0.5)
    hyper = Hyper(passive="w1", wait_free=False)
    result, _ = solve(ADPSGD, hyper, workers=2, network=star([(slow, slow)] * 2), horizon=60.0)
    nodes = [snapshot.node for snapshot in result.snapshots if snapshot.time > 20]
    assert nodes.count("w2") == pytest.approx(40 / 2.02, abs=1)
    assert nodes.count("w2") - 1 <= nodes.count("w1") <= 2 * nodes.count("w2") + 2


def test_models_go_in_turn_unless_wait_free() -> None:
    """A model takes 0.4 s, so at most 25 exchanges in turn fit into 20 s."""
    link = Channel(20e6, 0.002)
    problem = Quadratic(2)
    problem.workload = replace(problem.workload, payload=1_000_000)
    settings = {"network": star([(link, link)] * 2), "problem": problem}
    counts = []
    for wait_free in (True, False):
        result, _ = solve(ADPSGD, Hyper(wait_free=wait_free), workers=2, horizon=20.0, **settings)
        counts.append(len(get_notes(result, "averaged")) / 2)
    assert counts[0] > 25 >= counts[1] > 20


@pytest.mark.parametrize(
    ("graph", "workers", "is_noted"), [("complete", 4, True), ("complete", 2, False), ("ring", 5, False)]
)
def test_note_on_a_graph_that_the_paper_does_not_cover(graph: str, workers: int, is_noted: bool) -> None:
    result, _ = solve(ADPSGD, Hyper(graph), workers=workers, horizon=0.2)  # type: ignore[arg-type]
    assert any(decode_caveat(row["name"], "adpsgd") for row in result.notes) == is_noted


def test_paced_all_limits_passive_workers() -> None:
    slow = Channel(2e6, 0.5)
    result, _ = solve(ADPSGD, Hyper(paced="all"), workers=4, network=star([(slow, slow)] * 4), horizon=100.0)
    steps = [max(get_models(result, f"w{rank + 1}")) for rank in range(4)]
    assert sum(steps[::2]) == pytest.approx(sum(steps[1::2]), abs=4)  # each exchange is active-passive


def count_steps(result) -> Counter[str]:
    return Counter(snapshot.node for snapshot in result.snapshots if snapshot.version)


@pytest.mark.parametrize("graph", ["complete", "bipartite", (*combinations(("w1", "w2", "w3"), 2), ("w1", "w4"))])
def test_slow_link_delays_only_its_ends(graph) -> None:
    """An exchange between w1 and w2 takes over a second, and others take less than a step of 50 ms."""
    workers = 4 if isinstance(graph, tuple) else 6
    fast, slow = Channel(20e6, 0.001), Channel(20e3, 0.001)
    network = mesh(workers, UNSHAPED, (fast, fast))
    first, *others = network.links
    assert (first.a, first.b) == ("site1", "site2")
    network = replace(network, links=(replace(first, forward=slow, backward=slow), *others))
    result, _ = solve(ADPSGD, Hyper(graph), workers=workers, network=network, step=0.05, horizon=20.0)
    steps = count_steps(result)
    assert min(steps["w1"], steps["w2"]) < 300
    assert all(steps[f"w{number}"] > 0.8 * 400 for number in range(3, workers + 1))


def test_equal_workers_on_a_complete_graph_meet_every_peer_about_equally_often() -> None:
    result, _ = solve(ADPSGD, Hyper("complete"), horizon=10.0)
    pairs = Counter(frozenset((row["node"], row["peer"])) for row in result.notes if row["name"] == "averaged")
    assert len(pairs) == 6
    assert min(pairs.values()) > max(pairs.values()) / 2


def find_passive(seed: int, **hyper) -> str:
    slow = Channel(2e6, 0.1)
    result, _ = solve(ADPSGD, Hyper(**hyper), workers=2, network=star([(slow, slow)] * 2), horizon=1.0, seed=seed)
    return count_steps(result).most_common(1)[0][0]


def test_seed_decides_the_passive_side_unless_it_is_stated() -> None:
    sides = [find_passive(seed) for seed in range(1, 13)]
    assert all({*sides[index : index + 2]} == {"w1", "w2"} for index in range(0, 12, 2))
    assert set(sides[::2]) == {"w1", "w2"}  # odd seeds alone do not fix it either
    assert {find_passive(seed, passive="w2") for seed in (1, 2)} == {"w2"}


def test_passive_warns_on_a_graph_without_sides() -> None:
    result, _ = solve(ADPSGD, Hyper("complete", passive="w1"), horizon=0.1)
    assert any("passive is ignored" in row["name"] for row in result.notes)
