"""Tests for SparseLoCo."""

import numpy as np
import pytest

from algorithms.diloco import DiLoCo
from algorithms.diloco import Hyper as DiLoCoHyper
from algorithms.sparseloco import Hyper, SparseLoCo
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import get_models, solve

pytestmark = pytest.mark.exhaustive

TOLERANCE = {"rtol": 1e-4, "atol": 1e-5}


@pytest.mark.parametrize("mean", ["senders", "all"])
def test_reduces_to_diloco_without_compression(mean: str) -> None:
    result, _ = solve(SparseLoCo, Hyper(local_steps=5, entries=4096, bits=32, mean=mean))  # type: ignore[arg-type]
    baseline, _ = solve(DiLoCo, DiLoCoHyper(local_steps=5, outer_lr=1.0, outer_momentum=0.0))
    history, expected = get_models(result, "w1"), get_models(baseline, "w1")
    for version in (1, 2, 10):
        np.testing.assert_allclose(history[version], expected[version], **TOLERANCE)


@pytest.mark.parametrize(("mean", "fraction"), [("senders", 1.0), ("all", 0.25)])
def test_mean_over_senders_or_all_workers(mean: str, fraction: float) -> None:
    # Worker i changes only entry i, by 1 per step.
    problem = ConstantGradient(4)
    problem.direction = np.eye(4, problem.dimension) / 0.1
    hyper = Hyper(local_steps=1, entries=1, bits=32, mean=mean)  # type: ignore[arg-type]
    result, _ = solve(SparseLoCo, hyper, problem=problem)
    displacement = problem.initial - get_models(result, "w1")[3]
    np.testing.assert_allclose(displacement[:5], [3 * fraction] * 4 + [0], atol=1e-5)


@pytest.mark.parametrize("bits", [2, 32])
def test_error_feedback_bounds_residual_without_decay(bits: int) -> None:
    # With a constant pseudo-gradient D, the total sent after n rounds is n D minus the residual.
    problem = ConstantGradient(1)
    hyper = Hyper(local_steps=1, entries=100, bits=bits, decay=1.0)  # type: ignore[arg-type]
    result, _ = solve(SparseLoCo, hyper, workers=1, problem=problem, horizon=20.0)
    sent = (problem.initial - get_models(result, "w1")[400]) / 0.1
    residual = np.abs(400 * problem.direction[0] - sent)
    # About a sixth of the 650 entries is sent per round, so an entry is delayed by roughly ten rounds.
    assert residual.max() < 20 * np.abs(problem.direction).max()
    assert np.abs(sent).max() > 380 * np.abs(problem.direction).max()
