"""Tests for ASGD."""

import numpy as np
import pytest

from algorithms.asgd import ASGD
from algorithms.asgd import Hyper as ASGDHyper
from tests.support.quadratic import get_models, get_notes, solve

SLOWDOWNS = (1.0, 1.3, 1.7, 4.1)


def test_applies_every_push() -> None:
    result, _ = solve(ASGD, speeds=SLOWDOWNS, horizon=20.0)
    pushes = [row for row in result.messages if row["tag"] == "gradient"]
    assert len(get_notes(result, "staleness")) == len(pushes) == max(get_models(result, "server"))


@pytest.mark.parametrize("workers", [1, 2, 4, 8])
def test_staleness_with_homogeneous_workers(workers: int) -> None:
    # Perturb the speeds to avoid simultaneous pushes.
    speeds = tuple(1 + 0.001 * rank for rank in range(workers))
    result, _ = solve(ASGD, workers=workers, speeds=speeds, horizon=20.0)
    stale = get_notes(result, "staleness")[workers:]
    assert np.mean(stale) == pytest.approx(workers - 1, abs=0.01)
    assert set(stale) <= {workers - 2.0, workers - 1.0, workers + 0.0}  # pushes are occasionally reordered


@pytest.mark.parametrize(("step", "fraction"), [("shared", 0.5), ("whole", 1.0)])
def test_step_size(step: str, fraction: float) -> None:
    result, problem = solve(ASGD, ASGDHyper(step=step), workers=2, speeds=(1.0, 2.5), step=0.2)  # type: ignore[arg-type]
    history, start = get_models(result, "server"), problem.initial.astype(np.float64)
    first = start - fraction * 0.1 * problem.exact_grad(start, 0)
    np.testing.assert_allclose(history[1], first, rtol=0, atol=1e-6)
    second = first - fraction * 0.1 * problem.exact_grad(first, 0)  # w1 again, before w2 is done with its first step
    np.testing.assert_allclose(history[2], second, rtol=0, atol=1e-6)
    third = second - fraction * 0.1 * problem.exact_grad(start, 1)  # w2's gradient is two versions old
    np.testing.assert_allclose(history[3], third, rtol=0, atol=1e-6)
