"""Invariants of StartingPoint, derived from its update equations.

`trial` runs the algorithm in-process on a simulated star network with identical links. A snapshot's `model` holds the
trainable parameters as one flat array.
"""

import numpy as np

from testbed.commands.templates.loop import Hyper, StartingPoint
from testbed.engines.sim.trial import trial


def test_single_worker_matches_sgd() -> None:
    """With one worker, t rounds are equivalent to t * E steps of SGD."""
    run = trial(StartingPoint, Hyper(local_steps=3), workers=1, horizon=1.0)
    assert len(run.snapshots) > 1
    for snapshot in run.snapshots:
        expected, _ = run.objective.train(run.objective.initial, 0, 0, 3 * snapshot.version)
        np.testing.assert_allclose(snapshot.model, expected, rtol=0, atol=1e-5)  # allow for float32 rounding


def test_zero_local_steps_leave_model_unchanged() -> None:
    run = trial(StartingPoint, Hyper(local_steps=0), horizon=1.0)
    assert len(run.snapshots) > 1
    for snapshot in run.snapshots:
        np.testing.assert_allclose(snapshot.model, run.objective.initial, rtol=0, atol=1e-5)


def test_same_seed_is_bitwise_reproducible() -> None:
    first, second = (trial(StartingPoint, seed=7, horizon=1.0) for _ in range(2))
    assert first.messages == second.messages
    for a, b in zip(first.snapshots, second.snapshots, strict=True):
        assert (a.time, a.model.tobytes()) == (b.time, b.model.tobytes())
