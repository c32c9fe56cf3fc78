"""SGP: halves that go one way keep the sum, and their weights make the mean of it."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.sgp import SGP, Hyper
from tests.sim.peers import SETTLED, Pushed, apart, start
from tests.support.quadratic import WORKLOAD, models, solve


def test_three_pushes_average_eight_workers_exactly() -> None:
    problem = Pushed(8, strength=0.0)
    left, _ = solve(apart(SGP, 3), Hyper(), workers=8, problem=problem, horizon=5.0)
    mean = np.mean([start(problem.initial, rank) for rank in range(8)], axis=0)
    for rank in range(8):
        np.testing.assert_allclose(models(left, f"w{rank + 1}")[3], mean, rtol=0, atol=1e-6)


@pytest.mark.parametrize(("workers", "overlap"), [(5, 0), (5, 1), (4, 3)])
def test_all_meet_at_the_mean_of_the_start_though_halves_come_late(workers: int, overlap: int) -> None:
    problem = Pushed(workers, strength=0.0)
    speeds = tuple(1 + rank / 2 for rank in range(workers))
    left, _ = solve(
        apart(SGP, 90 * max(overlap, 1)), Hyper(overlap), workers=workers, problem=problem, speeds=speeds, horizon=50.0
    )
    mean = np.mean([start(problem.initial, rank) for rank in range(workers)], axis=0)
    for rank in range(workers):
        np.testing.assert_allclose(models(left, f"w{rank + 1}")[SETTLED], mean, rtol=0, atol=1e-5)


def test_a_gradient_moves_the_sum_by_itself() -> None:
    """Gradients that are the same everywhere, 40 of each worker."""
    problem = Pushed(4)
    left, _ = solve(apart(SGP, 40), Hyper(), problem=problem, horizon=20.0)
    total = sum(start(problem.initial, rank) - 40 * WORKLOAD.lr * problem.direction[rank] for rank in range(4))
    np.testing.assert_allclose(sum(models(left, f"w{rank + 1}")[40] for rank in range(4)), total, rtol=0, atol=1e-4)


def test_an_overlapped_half_holds_up_nobody() -> None:
    """Steps of 50 ms. A half of 2.6 kB takes 20 ms and 1 ms for each of two links of 20 Mbit/s."""
    steps = {}
    for overlap in (0, 1):
        left, _ = solve(SGP, Hyper(overlap), step=0.05, horizon=20.0)
        steps[overlap] = max(models(left, "w1"))
    assert steps[1] == pytest.approx(20 / 0.050, rel=0.02)
    assert steps[0] == pytest.approx(20 / 0.072, rel=0.03)
