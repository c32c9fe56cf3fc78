"""DGC and GMC against their papers' equations, and Slim-DP against its own."""

from __future__ import annotations

from typing import Literal

import numpy as np
import pytest

from algorithms.dgc import DGC
from algorithms.dgc import Hyper as DGCHyper
from algorithms.slim_dp import Hyper as SlimDPHyper
from algorithms.slim_dp import SlimDP
from tests.sim.peers import Pushed
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, models, solve

RATE, BETA = WORKLOAD.lr, 0.5


def largest(vector: Reference, count: int) -> Reference:
    """The vector with 0 for all but its largest numbers."""
    return np.where(np.abs(vector) >= np.sort(np.abs(vector))[-count], vector, 0)


def test_what_is_not_sent_piles_up_and_what_is_sent_loses_its_momentum() -> None:
    left, problem = solve(DGC, DGCHyper(0.1, beta=BETA), horizon=3.0)
    x, momentum, kept = problem.initial.astype(np.float64), np.zeros((4, 650)), np.zeros((4, 650))
    for step in range(1, 12):
        momentum = BETA * momentum + [problem.slope(x, rank) for rank in range(4)]
        kept += momentum
        sent = np.array([largest(own, 65) for own in kept])
        kept, momentum = kept - sent, np.where(sent == 0, momentum, 0)
        x = x - RATE * sent.mean(axis=0)
        np.testing.assert_allclose(models(left, "w1")[step], x, rtol=0, atol=2e-5)


def test_global_momentum_is_that_of_the_last_common_step() -> None:
    """p = u + g - b / e (x - x one step before);  u = p - its largest numbers."""
    left, problem = solve(DGC, DGCHyper(0.1, momentum="global", beta=BETA), horizon=3.0)
    x = before = problem.initial.astype(np.float64)
    kept = np.zeros((4, 650))
    for step in range(1, 12):
        kept += [problem.slope(x, rank) - BETA / RATE * (x - before) for rank in range(4)]
        sent = np.array([largest(own, 65) for own in kept])
        kept -= sent
        before, x = x, x - RATE * sent.mean(axis=0)
        np.testing.assert_allclose(models(left, "w1")[step], x, rtol=0, atol=2e-5)


def test_with_all_numbers_global_momentum_is_heavy_ball() -> None:
    left, problem = solve(DGC, DGCHyper(1.0, momentum="global", beta=BETA), horizon=4.0)
    x = problem.initial.astype(np.float64)
    velocity = np.zeros_like(x)
    for step in range(1, 20):
        velocity = BETA * velocity + problem.mean_slope(x)
        x = x - RATE * velocity
        np.testing.assert_allclose(models(left, "w1")[step], x, rtol=0, atol=1e-5)


def test_with_unequal_data_global_momentum_ends_nearer_to_the_optimum() -> None:
    """Which is the point of GMC's paper."""
    found, off = Quadratic(4, curvature=(0.5, 1.5)), {}
    optimum = (found.curvature * found.optimum).sum(axis=0) / found.curvature.sum(axis=0)
    kinds: tuple[Literal["local", "global"], ...] = ("local", "global")
    for kind in kinds:
        left, _ = solve(DGC, DGCHyper(0.25, momentum=kind), problem=found, horizon=13.0)
        off[kind] = np.sqrt(np.mean((models(left, "w1")[150] - optimum) ** 2))
    assert off["global"] < off["local"] / 1.5


def test_messages_shrink_during_the_warm_up() -> None:
    """By the same factor at each step: 1/10 in 4 steps is 0.56 in one. An entry takes 5.5 bytes."""
    left, _ = solve(DGC, DGCHyper(0.1, warm_up=4), workers=2, horizon=1.0)
    sizes = [row["bytes"] for row in left.messages if row["source"] == "w1"][:7]
    entries = [650 * 0.1**0.25, 650 * 0.1**0.5, 650 * 0.1**0.75, *[65] * 4]
    assert sizes == pytest.approx([5.5 * number + 64 for number in entries], abs=16)


def test_all_choose_the_same_core_for_some_rounds_and_others_anew() -> None:
    hyper = SlimDPHyper(share=0.3, core=0.1, every=5)
    one, other = SlimDP(hyper), SlimDP(hyper)
    rng = np.random.default_rng(1)
    model = rng.normal(size=1000).astype(np.float32)
    apart = rng.normal(size=1000).astype(np.float32)
    rounds = []
    for version in range(1, 11):
        common = (version - 1) % 5 == 0
        mine, theirs = one.choose(model, version), other.choose(model if common else apart, version)
        assert (mine == theirs).all()
        rounds.append(set(mine.tolist()))
        model = model + np.float32(0.1) * rng.normal(size=1000).astype(np.float32)
    assert [len(chosen) for chosen in rounds] == [300] * 4 + [1000] + [300] * 4 + [1000]
    cores = [set.intersection(*rounds[first : first + 4]) for first in (0, 5)]
    assert all(100 <= len(core) < 110 for core in cores) and cores[0] != cores[1]  # 900 * (200 / 900)^4 = 2 by chance


def test_the_core_is_where_the_model_is_large_or_has_changed_most() -> None:
    algorithm = SlimDP(SlimDPHyper(share=0.5, core=0.2, every=2, changes=2.0))
    model = np.array([5, -4, 3, 2, 1, 0, 0, 0, 0, 0], np.float32)
    assert set(algorithm.choose(model, 1)[:2]) == {0, 1}
    algorithm.choose(model, 2)
    model[5] = -1.5  # which counts as 1.5 + 2 * 1.5
    assert set(algorithm.choose(model, 3)[:2]) == {0, 5}


def test_the_rest_of_the_model_moves_once_it_travels() -> None:
    """Gradients are the same everywhere, so every step of every worker reaches the server by the next whole round."""
    same = Pushed(4, strength=0.1)
    left, _ = solve(SlimDP, SlimDPHyper(every=4), problem=same)
    shown = {0: same.initial, **models(left, "server")}
    for version in range(1, 17):
        moved = np.count_nonzero(shown[version] != shown[version - 1])
        assert moved == 195 if version % 4 else moved >= 650 - 195
    for version in (4, 8, 16):
        expected = same.initial - version * RATE * same.direction.mean(axis=0)
        np.testing.assert_allclose(shown[version], expected, rtol=0, atol=1e-5)
