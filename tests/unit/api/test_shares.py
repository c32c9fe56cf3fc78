"""Shares in whole numbers, and clocks that hold fast workers back."""

from __future__ import annotations

import pytest

from testbed.api import Clocks, shares


def test_shares_follow_speeds_and_make_up_the_whole() -> None:
    assert shares([1, 1, 1, 4], 512) == [73, 73, 73, 293]  # of 73.14 and 292.57
    assert shares([2.0, 2.0], 7) == [4, 3]
    assert shares([1, 1, 1], 3) == [1, 1, 1]


@pytest.mark.parametrize("speeds", [[1e-9, 1.0, 1.2], [1e-9, 1e-9, 1.0], [0.3, 0.5, 1000.0]])
def test_nobody_gets_less_than_one(speeds: list[float]) -> None:
    found = shares(speeds, 10)
    assert min(found) == 1 and sum(found) == 10
    assert found == sorted(found)  # as speeds are


@pytest.mark.parametrize(("speeds", "total"), [([1, 1], 1), ([0, 1], 5), ([float("inf"), 1], 5), ([float("nan")], 5)])
def test_what_cannot_be_shared_is_refused(speeds: list[float], total: int) -> None:
    with pytest.raises(ValueError, match=f"cannot divide {total} into shares"):
        shares(speeds, total)


def test_who_is_too_far_ahead_waits_unless_it_is_allowed_more() -> None:
    clocks = Clocks(["a", "b"], bound=1)
    assert clocks.ready() == ["a", "b"] and clocks.ready() == []
    clocks.tick("a")
    assert clocks.last("a") == 1 and clocks.ready() == ["a"]
    clocks.tick("a")
    assert clocks.ready() == [] and (clocks.gap, clocks.slowest) == (2, 0)
    clocks.allow("a", 0)
    assert clocks.ready() == []
    clocks.allow("a", 2)
    assert clocks.last("a") == 3 and clocks.ready() == ["a"]
    clocks.tick("b")
    assert clocks.ready() == ["b"]
