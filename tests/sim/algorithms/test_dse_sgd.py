"""DSE-SGD: local steps and gossip that rest where a server's averages would."""

from __future__ import annotations

import dataclasses

import numpy as np
import pytest

from algorithms.dse_sgd import DSESGD, Hyper
from testbed.api import Vector
from tests.support.quadratic import WORKLOAD, Quadratic, models, solve

PEERS = 5


class Noisy(Quadratic):
    """A mini-batch of the workload's size adds something of its own to the gradient, wherever that is taken."""

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        exact, loss = super().gradient(model, rank, first, batch)
        noise = np.random.default_rng([rank, first]).normal(size=self.dimension) if batch == WORKLOAD.batch else 0
        return (exact + noise).astype(np.float32), loss


@pytest.mark.parametrize("steps", [1, 4])
def test_all_rest_where_federated_averaging_does(steps: int) -> None:
    """Local steps take worker i the share 1 - (1 - e A_i)^K of its way to b_i; with K = 1 that is the optimum."""
    problem = Quadratic(PEERS, dataclasses.replace(WORKLOAD, lr=0.2), curvature=(0.5, 1.5))
    left, _ = solve(DSESGD, Hyper(steps), workers=PEERS, problem=problem, horizon=16.0)
    ways = 1 - (1 - 0.2 * problem.curvature) ** steps
    expected = (ways * problem.optimum).sum(axis=0) / ways.sum(axis=0)
    for rank in range(PEERS):
        shown = models(left, f"w{rank + 1}")
        np.testing.assert_allclose(shown[max(shown)], expected, rtol=0, atol=2e-4)


def test_a_round_takes_the_mean_where_the_local_steps_take_it() -> None:
    left, problem = solve(DSESGD, Hyper(3), workers=PEERS, horizon=2.0)
    shown = [{0: problem.initial, **models(left, f"w{rank + 1}")} for rank in range(PEERS)]
    for version in range(1, 8):
        trained = [problem.after(own[version - 1].astype(np.float64), rank, 3) for rank, own in enumerate(shown)]
        np.testing.assert_allclose(
            np.mean([own[version] for own in shown], axis=0), np.mean(trained, axis=0), rtol=0, atol=1e-5
        )


def test_two_gradients_of_one_mini_batch_cancel_its_noise() -> None:
    """With a = 0, v is the first gradient, which has none, and exact differences."""
    exact, _ = solve(DSESGD, Hyper(4), workers=3, horizon=3.0)
    reduced, _ = solve(DSESGD, Hyper(4, True, renewal=0.0), workers=3, problem=Noisy(3), horizon=3.0)
    for version in (1, 4, 9):
        np.testing.assert_allclose(models(reduced, "w2")[version], models(exact, "w2")[version], rtol=0, atol=1e-4)


def test_variance_reduction_takes_two_steps_for_one() -> None:
    """Steps of 20 ms for 16 samples: one of 32 begins a round, and three mini-batches follow."""
    left, _ = solve(DSESGD, Hyper(4, True, first_batch=32), workers=3, horizon=1.0)
    spans = [row["end"] - row["start"] for row in left.spans if row["node"] == "w1" and row["phase"] == "compute"]
    assert spans[:7] == pytest.approx([0.040, *[0.020] * 6])
    first = next(shot for shot in left.snapshots if shot.node == "w1" and shot.version == 1)
    assert first.samples == 3 * (32 + 3 * 16)  # the same samples are counted once
