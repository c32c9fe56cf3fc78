"""AD-PSGD: averages keep the sum, no gradient is lost, and only neighbours of the other side meet."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.adpsgd import ADPSGD, Hyper
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.sim.peers import SETTLED, Pushed, apart, start
from tests.support.quadratic import models, notes, solve

LINK = Channel(20e6, 0.03)
"""slow enough that steps fall into exchanges"""


@pytest.mark.parametrize("graph", ["ring", "exponential"])
@pytest.mark.parametrize(("workers", "at_once"), [(2, True), (5, True), (8, True), (8, False)])
def test_no_gradient_is_lost_and_averages_keep_the_sum(workers: int, at_once: bool, graph: str) -> None:
    problem, steps = Pushed(workers), 100
    left, _ = solve(
        apart(ADPSGD, steps), Hyper(graph, at_once=at_once),  # type: ignore[arg-type]
        workers=workers, problem=problem, horizon=200.0,
        speeds=tuple(1 + 0.3 * rank for rank in range(workers)), network=star([(LINK, LINK)] * workers),
    )  # fmt: skip
    total = sum(models(left, f"w{rank + 1}")[SETTLED].astype(np.float64) for rank in range(workers))
    begun = sum(start(problem.initial, rank).astype(np.float64) for rank in range(workers))
    applied = problem.workload.lr * steps * problem.direction.sum(axis=0)
    assert len(notes(left, "averaged")) > 20
    np.testing.assert_allclose(total, begun - applied, rtol=0, atol=2e-3)


@pytest.mark.parametrize("graph", ["ring", "exponential"])
def test_without_gradients_all_meet_at_the_mean_of_the_start(graph: str) -> None:
    problem = Pushed(8, strength=0.0)
    left, _ = solve(apart(ADPSGD, 600), Hyper(graph), workers=8, problem=problem, horizon=200.0)  # type: ignore[arg-type]
    mean = np.mean([start(problem.initial, rank) for rank in range(8)], axis=0)
    for rank in range(8):
        np.testing.assert_allclose(models(left, f"w{rank + 1}")[SETTLED], mean, rtol=0, atol=1e-3)


def test_an_exchange_leaves_both_with_their_mean() -> None:
    """With a single gradient, which is zero, any further exchange changes nothing."""
    problem = Pushed(2, strength=0.0)
    left, _ = solve(apart(ADPSGD, 1), workers=2, problem=problem, horizon=60.0)
    mean = (start(problem.initial, 0) + start(problem.initial, 1)) / 2
    assert len(notes(left, "averaged")) >= 2
    for node in ("w1", "w2"):
        np.testing.assert_allclose(models(left, node)[SETTLED], mean, rtol=0, atol=1e-6)


def test_every_edge_joins_an_odd_rank_with_an_even_one() -> None:
    workers = [str(rank) for rank in range(9)]
    for size in range(2, 10):
        for graph, most in (("ring", 2), ("exponential", 9)):
            algorithm = ADPSGD(Hyper(graph))  # type: ignore[arg-type]
            edges = [
                (rank, int(other)) for rank in range(1, size, 2) for other in algorithm.neighbours(workers[:size], rank)
            ]
            assert all(other % 2 == 0 and 0 <= other < size for _, other in edges)
            assert all(sum(one == rank for one, _ in edges) <= most for rank in range(size))
            reached, new = {0}, {0}  # everybody is joined with everybody
            while new:
                new = {b for a, b in [*edges, *(e[::-1] for e in edges)] if a in reached} - reached
                reached |= new
            assert reached == set(range(size)), (graph, size)


def test_a_ring_of_eight_has_its_two_neighbours_and_an_exponential_graph_more() -> None:
    workers = [f"w{rank + 1}" for rank in range(8)]
    assert ADPSGD(Hyper("ring")).neighbours(workers, 1) == ["w1", "w3"]
    assert ADPSGD(Hyper("ring")).neighbours(workers, 7) == ["w1", "w7"]
    # Distances 1, 3 and 5 both ways: of rank 1 those are 0, 2, 4, 6, and -2 = 6 and -4 = 4 again.
    assert ADPSGD(Hyper("exponential")).neighbours(workers, 1) == ["w1", "w3", "w5", "w7"]


def test_an_active_worker_takes_a_step_an_exchange_and_a_passive_one_never_waits() -> None:
    """There and back an exchange takes 2 s and 11 ms (2,648 bytes at 2 Mbit/s); a step takes 20 ms."""
    slow = Channel(2e6, 0.5)
    for ahead, active in ((1, 1 / 2.01), (3, 3 / 2.01), (0, 1 / 0.02)):
        left, _ = solve(ADPSGD, Hyper(ahead=ahead), workers=2, network=star([(slow, slow)] * 2), horizon=60.0)
        late = [shot.node for shot in left.snapshots if shot.time > 20]  # connections are open by then
        assert late.count("w1") == pytest.approx(40 / 0.02, abs=2)
        assert late.count("w2") == pytest.approx(40 * active, abs=ahead + 2)


def test_passive_workers_can_be_made_to_take_a_step_an_exchange() -> None:
    slow = Channel(2e6, 0.5)
    left, _ = solve(ADPSGD, Hyper(paced="all"), workers=4, network=star([(slow, slow)] * 4), horizon=100.0)
    steps = [max(models(left, f"w{rank + 1}")) for rank in range(4)]
    assert sum(steps[::2]) == pytest.approx(sum(steps[1::2]), abs=4)  # each pair has one of either kind
