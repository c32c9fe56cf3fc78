"""Hop: how far workers get from each other, by the tokens, by the models that they wait for, and by skipping."""

from __future__ import annotations

import dataclasses
import heapq

import numpy as np
import pytest

from algorithms.dpsgd import DPSGD
from algorithms.hop import Hop, Hyper
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import models, solve

PEERS = 6
SLOW = (10.0, 1.0, 1.0, 1.1, 1.0, 1.0)


def widest_gaps(left: Trial) -> dict[int, int]:
    """By distance in the ring: how many steps more one worker had begun than the other, at most."""
    begun = [
        sorted(
            (row["start"], rank) for row in left.spans if row["phase"] == "compute" and row["node"] == f"w{rank + 1}"
        )
        for rank in range(PEERS)
    ]
    steps, gaps = [0] * PEERS, dict.fromkeys(range(1, PEERS // 2 + 1), 0)
    for _, rank in heapq.merge(*begun):
        steps[rank] += 1
        for other in range(PEERS):
            distance = min((rank - other) % PEERS, (other - rank) % PEERS)
            if distance:
                gaps[distance] = max(gaps[distance], steps[rank] - steps[other])
    return gaps


def run(hyper: Hyper, seconds: float = 12.0) -> Trial:
    return solve(Hop, dataclasses.replace(hyper, graph="ring"), workers=PEERS, speeds=SLOW, horizon=seconds)[0]


def test_tokens_bound_the_gap_by_the_distance() -> None:
    """The two beside the slow worker are as far ahead as they may be; backup workers set no bound of their own."""
    gaps = widest_gaps(run(Hyper(max_gap=3)))
    assert gaps[1] == 3
    assert all(gap <= 3 * distance for distance, gap in gaps.items())


def test_without_backup_workers_each_is_a_step_ahead_of_its_neighbour() -> None:
    assert widest_gaps(run(Hyper(max_gap=100, backup=0))) == {1: 1, 2: 2, 3: 3}


@pytest.mark.parametrize("staleness", [0, 2])
def test_models_that_may_be_stale_let_workers_be_further_ahead(staleness: int) -> None:
    """By s + 1 for each neighbour on the way: step k can end with a model of step k - s, and k + 1 begins."""
    gaps = widest_gaps(run(Hyper(max_gap=100, staleness=staleness)))
    assert gaps[1] == staleness + 1
    assert all(gap <= (staleness + 1) * distance for distance, gap in gaps.items())


def test_who_skips_holds_up_the_others_once_in_so_many_steps_as_they_may_be_ahead() -> None:
    """Without skipping all take the slow worker's 0.2 s for a step; with it they take five in that time."""
    steps = {}
    for skip in (0, 10):
        left = run(Hyper(max_gap=5, skip=skip), 20.0)
        taken = [sum(row["phase"] == "compute" for row in left.spans if row["node"] == f"w{n}") for n in (1, 4)]
        steps[skip] = taken[1] / taken[0]
    assert steps[0] == pytest.approx(1, abs=0.15)
    assert steps[10] == pytest.approx(5, abs=0.5)


def test_waiting_for_all_is_d_psgd() -> None:
    hop, _ = solve(Hop, Hyper(backup=0, graph="ring"), workers=PEERS, horizon=2.0)
    dpsgd, _ = solve(DPSGD, workers=PEERS, horizon=2.0)
    for worker in ("w1", "w4"):
        mine, other = models(hop, worker), models(dpsgd, worker)
        assert len(mine) > 20
        for version in (1, 10, 20):
            np.testing.assert_allclose(mine[version], other[version], rtol=0, atol=1e-5)
