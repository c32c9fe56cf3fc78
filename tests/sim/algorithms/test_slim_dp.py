"""Tests for Slim-DP."""

import numpy as np

from algorithms.slim_dp import Hyper as SlimDPHyper
from algorithms.slim_dp import SlimDP
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, get_models, solve

LR = WORKLOAD.lr


def test_nodes_agree_on_core_and_explorer() -> None:
    hyper = SlimDPHyper(share=0.3, core=0.1, every=5)
    server, worker = SlimDP(hyper), SlimDP(hyper)
    rng = np.random.default_rng(1)
    model = rng.normal(size=1000).astype(np.float32)
    diverged = rng.normal(size=1000).astype(np.float32)
    rounds = []
    for version in range(1, 11):
        in_sync = (version - 1) % 5 == 0
        actual, expected = server.choose(model, version), worker.choose(model if in_sync else diverged, version)
        assert (actual == expected).all()
        rounds.append(set(actual.tolist()))
        model = model + np.float32(0.1) * rng.normal(size=1000).astype(np.float32)
    assert [len(selected) for selected in rounds] == [300] * 4 + [1000] + [300] * 4 + [1000]
    cores = [set.intersection(*rounds[first : first + 4]) for first in (0, 5)]
    assert all(100 <= len(core) < 110 for core in cores) and cores[0] != cores[1]  # 900 * (200 / 900)^4 = 2 by chance


def test_core_maximises_significance() -> None:
    algorithm = SlimDP(SlimDPHyper(share=0.5, core=0.2, every=2, changes=2.0))
    model = np.array([5, -4, 3, 2, 1, 0, 0, 0, 0, 0], np.float32)
    assert set(algorithm.choose(model, 1)[:2]) == {0, 1}
    algorithm.choose(model, 2)
    model[5] = -1.5  # significance 1.5 + 2 * 1.5
    assert set(algorithm.choose(model, 3)[:2]) == {0, 5}


def test_full_synchronisation_includes_all_updates() -> None:
    """With constant gradients, the server model is exact after each full synchronisation."""
    problem = ConstantGradient(4, strength=0.1)
    result, _ = solve(SlimDP, SlimDPHyper(every=4), problem=problem)
    history = {0: problem.initial, **get_models(result, "server")}
    for version in range(1, 17):
        num_updated = np.count_nonzero(history[version] != history[version - 1])
        assert num_updated == 195 if version % 4 else num_updated >= 650 - 195
    for version in (4, 8, 16):
        expected = problem.initial - version * LR * problem.direction.mean(axis=0)
        np.testing.assert_allclose(history[version], expected, rtol=0, atol=1e-5)
