"""Tests for DSE-SGD and DSE-MVR."""

import dataclasses

import numpy as np
import pytest

from algorithms.dse_sgd import DSESGD, Hyper
from testbed.api import Vector
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve

NUM_WORKERS = 5


class NoisyQuadratic(Quadratic):
    """Quadratic with additive gradient noise that depends only on the mini-batch. Other batch sizes are noise-free."""

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        exact, loss = super().gradient(model, rank, first, batch)
        noise = np.random.default_rng([rank, first]).normal(size=self.dimension) if batch == WORKLOAD.batch_size else 0
        return (exact + noise).astype(np.float32), loss


@pytest.mark.parametrize("steps", [1, 4])
def test_converges_to_fedavg_fixed_point(steps: int) -> None:
    """A round covers 1 - (1 - e A_i)^K of the distance to b_i. For K = 1 the fixed point is the optimum."""
    problem = Quadratic(NUM_WORKERS, dataclasses.replace(WORKLOAD, lr=0.2), curvature=(0.5, 1.5))
    result, _ = solve(DSESGD, Hyper(steps), workers=NUM_WORKERS, problem=problem, horizon=16.0)
    weights = 1 - (1 - 0.2 * problem.curvature) ** steps
    expected = (weights * problem.optimum).sum(axis=0) / weights.sum(axis=0)
    for rank in range(NUM_WORKERS):
        history = get_models(result, f"w{rank + 1}")
        np.testing.assert_allclose(history[max(history)], expected, rtol=0, atol=2e-4)


def test_mixing_preserves_mean() -> None:
    result, problem = solve(DSESGD, Hyper(3), workers=NUM_WORKERS, horizon=2.0)
    history = [{0: problem.initial, **get_models(result, f"w{rank + 1}")} for rank in range(NUM_WORKERS)]
    for version in range(1, 8):
        trained = [
            problem.run_local_sgd(local[version - 1].astype(np.float64), rank, 3) for rank, local in enumerate(history)
        ]
        np.testing.assert_allclose(
            np.mean([local[version] for local in history], axis=0), np.mean(trained, axis=0), rtol=0, atol=1e-5
        )


def test_variance_reduction_cancels_batch_noise() -> None:
    """With a = 0, v is the noise-free first gradient plus exact gradient differences."""
    exact, _ = solve(DSESGD, Hyper(4), workers=3, horizon=3.0)
    reduced, _ = solve(DSESGD, Hyper(4, True, renewal=0.0), workers=3, problem=NoisyQuadratic(3), horizon=3.0)
    for version in (1, 4, 9):
        np.testing.assert_allclose(
            get_models(reduced, "w2")[version], get_models(exact, "w2")[version], rtol=0, atol=1e-4
        )


def test_variance_reduction_doubles_step_time() -> None:
    """16 samples take 20 ms. A round has one batch of 32, then three mini-batches evaluated twice each."""
    result, _ = solve(DSESGD, Hyper(4, True, first_batch=32), workers=3, horizon=1.0)
    spans = [row["end"] - row["start"] for row in result.spans if row["node"] == "w1" and row["phase"] == "compute"]
    assert spans[:7] == pytest.approx([0.040, *[0.020] * 6])
    first = next(snapshot for snapshot in result.snapshots if snapshot.node == "w1" and snapshot.version == 1)
    assert first.samples == 3 * (32 + 3 * 16)  # reused samples count once
