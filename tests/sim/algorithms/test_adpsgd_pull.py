"""AD-PSGD by pulls: an average changes one worker, and everybody waits for their own."""

from __future__ import annotations

import numpy as np

from algorithms.adpsgd_pull import ADPSGDPull
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.sim.peers import Pushed, apart, start
from tests.support.quadratic import WORKLOAD, models, notes, solve


def test_a_step_averages_with_a_peer_and_applies_the_whole_gradient() -> None:
    """Two workers that begin apart; w2 takes 50 times as long, so its first model is the one that w1 pulls."""
    problem = Pushed(2)
    left, _ = solve(apart(ADPSGDPull, 10**9), workers=2, problem=problem, speeds=(1.0, 50.0), horizon=1.0)
    mine, other = (start(problem.initial, rank) for rank in range(2))
    expected = (mine + other) / 2 - WORKLOAD.lr * problem.direction[0]
    np.testing.assert_allclose(models(left, "w1")[1], expected, rtol=0, atol=1e-5)
    assert not any(version > 1 for version in models(left, "w2"))  # which nobody has changed


def test_every_worker_waits_for_its_pulls() -> None:
    """Pulls from w4, or by it, take a second there and back, and a step some 20 ms: w4 pulls once a second, and the
    others wait for one pull in three.
    """
    fast, slow = Channel(None, 0.005), Channel(None, 0.5)
    left, _ = solve(ADPSGDPull, network=star([(fast, fast)] * 3 + [(slow, slow)]), horizon=200.0)
    taken = [sum(note["node"] == f"w{rank}" for note in left.notes) for rank in range(1, 5)]
    assert 190 < taken[3] < 200
    assert all(abs(count / (3 * taken[3]) - 1) < 0.15 for count in taken[:3])
    assert set(notes(left, "averaged")) == {1}
