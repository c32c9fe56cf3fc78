"""Streaming DiLoCo: with a single part and no delay it is DiLoCo, and every part has its turn."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.diloco import DiLoCo
from algorithms.diloco import Hyper as DiLoCoHyper
from algorithms.streaming_diloco import Hyper, StreamingDiLoCo
from tests.sim.payload import head
from tests.support.quadratic import models, solve


def test_a_single_part_without_delay_is_diloco() -> None:
    whole = Hyper(local_steps=6, parts=1, delay=0, mixing=0.0, outer_lr=0.7)
    ours, _ = solve(StreamingDiLoCo, whole, horizon=3.0)
    theirs, _ = solve(DiLoCo, DiLoCoHyper(local_steps=6), horizon=3.0)
    shown, expected = models(ours, "w1"), models(theirs, "w1")
    assert len(shown) > 4
    for version in (1, 2, 4):
        np.testing.assert_allclose(shown[version], expected[version], rtol=1e-5, atol=1e-6)


def test_equal_parts_take_turns() -> None:
    # Each version moves one half of the 650 numbers, though 640 of them are weights of a single layer.
    left, _ = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=2, delay=2), horizon=3.0)
    shown = models(left, "w1")
    moved = [np.flatnonzero(shown[version] != shown[version + 1]) for version in (1, 2, 3)]
    assert [(places.min(), places.max()) for places in moved] == [(325, 649), (0, 324), (325, 649)]


def test_what_a_worker_keeps_of_its_own_it_trains_alone() -> None:
    # With a = 1 the shared model never comes back: after 8 steps a change is that of a worker on its own.
    left, problem = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=1, delay=0, mixing=1.0, outer_momentum=0.0))
    first = problem.initial.astype(np.float64)
    alone = [problem.after(first, rank, 16) for rank in range(4)]
    shown = models(left, "w1")
    expected = shown[1] - 0.4 * (shown[1] - np.mean(alone, axis=0))
    np.testing.assert_allclose(shown[2], expected, rtol=1e-4, atol=1e-5)


def test_with_four_bits_a_part_has_an_eighth_of_the_bytes() -> None:
    """A half has 325 numbers. Among 4 workers each has 81 or 82: 41 bytes, filled up to 44, and a scale of 4."""
    left, problem = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=2, delay=2, bits=4), horizon=3.0)
    whole, _ = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=2, delay=2), horizon=3.0)
    for version in (1, 2):
        rows = [row for row in left.messages if row["tag"].startswith(f"part {version}\0")]
        assert [row["bytes"] - head(row["tag"]) for row in rows] == [48] * 24  # 2 (4 - 1) for each of 4
    # Half a bin is a fourteenth of the largest change, and the mean is rounded as well. Then comes the common step.
    first = problem.initial.astype(np.float64)
    largest = max(np.abs(first - problem.after(first, rank, 4)).max() for rank in range(4))
    off = np.abs(models(left, "w1")[1] - models(whole, "w1")[1]).max()
    assert 0 < off <= 0.4 * (1 + 0.9) * largest / 14 * (1 + 15 / 14)


def test_a_delay_beyond_the_next_turn_is_refused() -> None:
    with pytest.raises(ValueError, match="must be less than local_steps / parts"):
        Hyper(local_steps=10, parts=2, delay=5)
