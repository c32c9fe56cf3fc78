"""Tests for Stochastic Gradient Push."""

import numpy as np
import pytest

from algorithms.sgp import SGP, Hyper
from tests.support.gossip import FINAL_VERSION, ConstantGradient, perturb, with_perturbed_init
from tests.support.quadratic import WORKLOAD, get_models, solve


def test_three_pushes_average_eight_workers_exactly() -> None:
    problem = ConstantGradient(8, strength=0.0)
    result, _ = solve(with_perturbed_init(SGP, 3), Hyper(), workers=8, problem=problem, horizon=5.0)
    mean = np.mean([perturb(problem.initial, rank) for rank in range(8)], axis=0)
    for rank in range(8):
        np.testing.assert_allclose(get_models(result, f"w{rank + 1}")[3], mean, rtol=0, atol=1e-6)


@pytest.mark.parametrize(("workers", "overlap"), [(5, 0), (5, 1), (4, 3)])
def test_converges_to_initial_mean_with_delayed_messages(workers: int, overlap: int) -> None:
    problem = ConstantGradient(workers, strength=0.0)
    speeds = tuple(1 + rank / 2 for rank in range(workers))
    result, _ = solve(
        with_perturbed_init(SGP, 90 * max(overlap, 1)),
        Hyper(overlap),
        workers=workers,
        problem=problem,
        speeds=speeds,
        horizon=50.0,
    )
    mean = np.mean([perturb(problem.initial, rank) for rank in range(workers)], axis=0)
    for rank in range(workers):
        np.testing.assert_allclose(get_models(result, f"w{rank + 1}")[FINAL_VERSION], mean, rtol=0, atol=1e-5)


def test_mixing_preserves_sum() -> None:
    """Each worker applies 40 constant gradients."""
    problem = ConstantGradient(4)
    result, _ = solve(with_perturbed_init(SGP, 40), Hyper(), problem=problem, horizon=20.0)
    total = sum(perturb(problem.initial, rank) - 40 * WORKLOAD.lr * problem.direction[rank] for rank in range(4))
    np.testing.assert_allclose(
        sum(get_models(result, f"w{rank + 1}")[40] for rank in range(4)), total, rtol=0, atol=1e-4
    )


def test_overlap_hides_communication() -> None:
    """A step takes 50 ms. A 2.6 kB push takes 20 ms plus 1 ms on each of two 20 Mbit/s links."""
    steps = {}
    for overlap in (0, 1):
        result, _ = solve(SGP, Hyper(overlap), step=0.05, horizon=20.0)
        steps[overlap] = max(get_models(result, "w1"))
    assert steps[1] == pytest.approx(20 / 0.050, rel=0.02)
    assert steps[0] == pytest.approx(20 / 0.072, rel=0.03)
