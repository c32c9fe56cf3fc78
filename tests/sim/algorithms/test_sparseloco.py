"""SparseLoCo: whatever is not sent is kept."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.diloco import DiLoCo
from algorithms.diloco import Hyper as DiLoCoHyper
from algorithms.sparseloco import Hyper, SparseLoCo
from tests.sim.peers import Pushed
from tests.support.quadratic import models, solve

CLOSE = {"rtol": 1e-4, "atol": 1e-5}


@pytest.mark.parametrize("mean", ["senders", "all"])
def test_with_all_numbers_as_they_are_it_is_diloco_without_momentum(mean: str) -> None:
    ours, _ = solve(SparseLoCo, Hyper(local_steps=5, entries=4096, bits=32, mean=mean))  # type: ignore[arg-type]
    theirs, _ = solve(DiLoCo, DiLoCoHyper(local_steps=5, outer_lr=1.0, outer_momentum=0.0))
    shown, expected = models(ours, "w1"), models(theirs, "w1")
    for version in (1, 2, 10):
        np.testing.assert_allclose(shown[version], expected[version], **CLOSE)


@pytest.mark.parametrize(("mean", "share"), [("senders", 1.0), ("all", 0.25)])
def test_a_number_that_one_worker_sends_counts_in_full_or_as_one_of_all(mean: str, share: float) -> None:
    # Worker i pushes entry i alone, by 1 in each step.
    problem = Pushed(4)
    problem.direction = np.eye(4, problem.dimension) / 0.1
    hyper = Hyper(local_steps=1, entries=1, bits=32, mean=mean)  # type: ignore[arg-type]
    left, _ = solve(SparseLoCo, hyper, problem=problem)
    moved = problem.initial - models(left, "w1")[3]
    np.testing.assert_allclose(moved[:5], [3 * share] * 4 + [0], atol=1e-5)


@pytest.mark.parametrize("bits", [2, 32])
def test_without_decay_all_changes_are_sent_in_the_end(bits: int) -> None:
    # A worker whose changes D never differ: what has been sent after n rounds is n D but for what is kept.
    problem = Pushed(1)
    hyper = Hyper(local_steps=1, entries=100, bits=bits, decay=1.0)  # type: ignore[arg-type]
    left, _ = solve(SparseLoCo, hyper, workers=1, problem=problem, horizon=20.0)
    sent = (problem.initial - models(left, "w1")[400]) / 0.1
    missing = np.abs(400 * problem.direction[0] - sent)
    # A sixth of 650 numbers leaves in each round, so each waits for ten rounds or so.
    assert missing.max() < 20 * np.abs(problem.direction).max()
    assert np.abs(sent).max() > 380 * np.abs(problem.direction).max()
