"""Tests for ACCO."""

import dataclasses

import numpy as np
import pytest

from algorithms.acco import ACCO
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve


@pytest.mark.parametrize("momentum", [0.0, 0.9])
def test_estimate_step_does_not_change_optimiser_state(momentum: float) -> None:
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, momentum=momentum))
    result, _ = solve(ACCO, problem=problem)
    counts = np.array([get_notes(result, "gradients", f"w{rank + 1}")[:20] for rank in range(4)])
    assert (counts[:, 0] == 1).all() and counts.max() > 1
    history, model = get_models(result, "w1"), problem.initial.astype(np.float64)
    delayed = [problem.exact_grad(model, rank) for rank in range(4)]
    velocity = np.zeros_like(model)
    for version in range(1, 9):
        before, fresh, after = counts[:, 2 * version - 2 : 2 * version + 1].T
        estimate = model - 0.1 * (momentum * velocity + np.sum(delayed, axis=0) / before.sum())
        total = np.sum(delayed, axis=0) + sum(fresh[rank] * problem.exact_grad(model, rank) for rank in range(4))
        velocity = momentum * velocity + total / (before.sum() + fresh.sum())
        model = model - 0.1 * velocity
        delayed = [after[rank] * problem.exact_grad(estimate, rank) for rank in range(4)]
        np.testing.assert_allclose(history[version], model, rtol=1e-4, atol=1e-4)


def test_workers_never_idle_under_high_latency() -> None:
    link = Channel(20e6, 0.2)
    result, _ = solve(ACCO, network=star([(link, link)] * 4), speeds=(1.0, 1.0, 1.0, 3.0), horizon=30.0)
    spans = [row["end"] - row["start"] for row in result.spans if row["phase"] == "compute"]
    assert sum(spans) > 0.999 * 4 * 30.0
