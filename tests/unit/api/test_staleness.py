"""Tests for bounded-staleness clocks."""

from testbed.api import Clocks


def test_clocks_enforce_bound_unless_overridden() -> None:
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
