"""Tests for pull-based AD-PSGD."""

import numpy as np

from algorithms.adpsgd_pull import ADPSGDPull
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.gossip import ConstantGradient, perturb, with_perturbed_init
from tests.support.quadratic import WORKLOAD, get_models, get_notes, solve


def test_step_averages_then_applies_gradient() -> None:
    """w2 is 50 times slower, so w1 pulls its initial model."""
    problem = ConstantGradient(2)
    result, _ = solve(
        with_perturbed_init(ADPSGDPull, 10**9), workers=2, problem=problem, speeds=(1.0, 50.0), horizon=1.0
    )
    local, remote = (perturb(problem.initial, rank) for rank in range(2))
    expected = (local + remote) / 2 - WORKLOAD.lr * problem.direction[0]
    np.testing.assert_allclose(get_models(result, "w1")[1], expected, rtol=0, atol=1e-5)
    assert not any(version > 1 for version in get_models(result, "w2"))  # pulls do not update w2


def test_workers_block_on_pulls() -> None:
    """A pull involving w4 takes 1 s and a step 20 ms. All pulls by w4 are slow, but only a third of the others."""
    fast, slow = Channel(None, 0.005), Channel(None, 0.5)
    result, _ = solve(ADPSGDPull, network=star([(fast, fast)] * 3 + [(slow, slow)]), horizon=200.0)
    pulls = [sum(note["node"] == f"w{rank}" for note in result.notes) for rank in range(1, 5)]
    assert 190 < pulls[3] < 200
    assert all(abs(count / (3 * pulls[3]) - 1) < 0.15 for count in pulls[:3])
    assert set(get_notes(result, "averaged")) == {1}
