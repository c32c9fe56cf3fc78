"""Where messages may cross in any order, a worker with random speed goes on for thousands of steps."""

from __future__ import annotations

import pytest

from tests.support.heterogeneous import assert_progress


@pytest.mark.parametrize(
    ("name", "turns"), [("adpsgd", 350), ("adpsgd on more edges", 350), ("prague", 350), ("prague at random", 1500)]
)
def test_ten_thousand_steps_of_random_lengths_with_one_slow_worker(name: str, turns: int) -> None:
    """The slowest takes so many of them."""
    assert_progress(name, turns)
