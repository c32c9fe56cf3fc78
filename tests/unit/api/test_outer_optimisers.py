"""Tests for the outer optimisers."""

import numpy as np
import pytest

from testbed.api import DelayedNesterov, Vector, outer_step


def as_vector(value: float) -> Vector:
    return np.array([value], np.float32)


def test_outer_step() -> None:
    # From 10 two workers end at 8 and 6, so D = 3:  v = 0.9 * 3 + 3 = 5.7;  x = 10 - 0.7 (3 + 0.9 * 5.7).
    model, velocity = outer_step(as_vector(10), as_vector(3), as_vector(3), 0.7, 0.9)
    assert (model[0], velocity[0]) == (pytest.approx(4.309), pytest.approx(5.7))
    model, velocity = outer_step(as_vector(10), as_vector(3), as_vector(3), 0.7, 0.9, nesterov=False)
    assert (model[0], velocity[0]) == (pytest.approx(10 - 0.7 * 5.7), pytest.approx(5.7))


def test_delayed_nesterov_matches_outer_step_on_mean() -> None:
    outer = DelayedNesterov(0.7, 0.9, every=2)
    for delta in (1, 5):  # their mean is 3, so the velocity is 3 as above
        outer.step(as_vector(0), as_vector(delta))
    model = as_vector(10)
    outer.step(model, as_vector(2))
    assert model[0] == pytest.approx(10 - 0.7 * 2 / 2)  # no momentum yet
    outer.step(model, as_vector(4))
    assert model[0] == pytest.approx(4.309)
