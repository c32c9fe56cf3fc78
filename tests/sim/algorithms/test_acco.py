"""ACCO against its equations, and that it never waits."""

from __future__ import annotations

import dataclasses

import numpy as np
import pytest

from algorithms.acco import ACCO
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.quadratic import WORKLOAD, Quadratic, models, notes, solve


@pytest.mark.parametrize("momentum", [0.0, 0.9])
def test_a_trial_step_leaves_no_trace(momentum: float) -> None:
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, momentum=momentum))
    left, _ = solve(ACCO, problem=problem)
    counts = np.array([notes(left, "gradients", f"w{rank + 1}")[:20] for rank in range(4)])
    assert (counts[:, 0] == 1).all() and counts.max() > 1
    shown, model = models(left, "w1"), problem.initial.astype(np.float64)
    late = [problem.slope(model, rank) for rank in range(4)]
    velocity = np.zeros_like(model)
    for version in range(1, 9):
        before, fresh, after = counts[:, 2 * version - 2 : 2 * version + 1].T
        trial = model - 0.1 * (momentum * velocity + np.sum(late, axis=0) / before.sum())
        total = np.sum(late, axis=0) + sum(fresh[rank] * problem.slope(model, rank) for rank in range(4))
        velocity = momentum * velocity + total / (before.sum() + fresh.sum())
        model = model - 0.1 * velocity
        late = [after[rank] * problem.slope(trial, rank) for rank in range(4)]
        np.testing.assert_allclose(shown[version], model, rtol=1e-4, atol=1e-4)


def test_workers_compute_all_the_time_however_far_they_are() -> None:
    far = Channel(20e6, 0.2)
    left, _ = solve(ACCO, network=star([(far, far)] * 4), speeds=(1.0, 1.0, 1.0, 3.0), horizon=30.0)
    spans = [row["end"] - row["start"] for row in left.spans if row["phase"] == "compute"]
    assert sum(spans) > 0.999 * 4 * 30.0
