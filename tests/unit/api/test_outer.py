"""Outer optimisers, on numbers worked out by hand."""

from __future__ import annotations

import numpy as np
import pytest

from testbed.api import DelayedNesterov, Vector, outer_step


def one(value: float) -> Vector:
    return np.array([value], np.float32)


def test_a_step_looks_ahead_along_the_momentum() -> None:
    # From 10 two workers end at 8 and 6, so D = 3:  v = 0.9 * 3 + 3 = 5.7;  x = 10 - 0.7 (3 + 0.9 * 5.7).
    model, velocity = outer_step(one(10), one(3), one(3), 0.7, 0.9)
    assert (model[0], velocity[0]) == (pytest.approx(4.309), pytest.approx(5.7))
    model, velocity = outer_step(one(10), one(3), one(3), 0.7, 0.9, nesterov=False)
    assert (model[0], velocity[0]) == (pytest.approx(10 - 0.7 * 5.7), pytest.approx(5.7))


def test_changes_of_one_model_move_it_like_one_step_along_their_mean() -> None:
    outer = DelayedNesterov(0.7, 0.9, every=2)
    for change in (1, 5):  # their mean is 3, so the velocity is 3 as above
        outer.step(one(0), one(change))
    model = one(10)
    outer.step(model, one(2))
    assert model[0] == pytest.approx(10 - 0.7 * 2 / 2)  # no momentum yet
    outer.step(model, one(4))
    assert model[0] == pytest.approx(4.309)
