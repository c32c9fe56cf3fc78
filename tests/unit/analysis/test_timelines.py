"""The page's timelines, against rounds that can be worked out on paper."""

from __future__ import annotations

import pytest

from testbed.analysis.report.timelines import alike, timelines
from tests.support.frame_factory import recorded
from tests.support.result_factory import run_spec


def test_shapes_lie_where_things_happened() -> None:
    """Rounds of 10 s: w0 computes for 2 s and w1 for 4; their models arrive after 3 and 6 s, the server's after 10."""
    spans, messages = [], []
    for number in range(12):
        at = 10.0 * number
        spans += [("w0", "compute", "", at, at + 2), ("w1", "compute", "", at, at + 4)]
        spans += [("ps", "recv", "w0", at, at + 3), ("ps", "recv", "w1", at + 3, at + 6)]
        messages += [("w0", "ps", "m", number, 1000, at + 2, at + 3), ("w1", "ps", "m", number, 1000, at + 4, at + 6)]
        messages += [("ps", worker, "new", number, 1000, at + 6, at + 10) for worker in ("w0", "w1")]
    drawn = timelines({"a": recorded(run_spec("a", 1), spans=spans, messages=messages)})["a"]
    assert drawn.names == ["ps", "w0", "w1"]
    assert drawn.ticks == [(0.0, "40"), (33.33, "50"), (66.67, "60"), (100.0, "70")]  # three rounds in the middle
    # 1000 units are 30 s; a row is 16 high, of which 3 part it from the next.
    assert drawn.computing.startswith("M0.0 16h66.7v13h-66.7zM333.3 16h66.7v13h-66.7zM666.7 16h66.7")
    # From w1's upper edge, after 4 s, to the server's lower one, after 6 s.
    assert drawn.awaited == "M133.3 33.6L200.0 14.4M466.7 33.6L533.3 14.4M800.0 33.6L866.7 14.4"


@pytest.mark.parametrize(
    ("quickest", "expected"),
    [
        ((10.0, 30.0), {"quick": (10.0, 70.0), "slow": (50.0, 110.0)}),  # as long as the slow one's
        ((10.0, 20.0), {"quick": (10.0, 50.0), "slow": (50.0, 90.0)}),  # four times its own
        ((10.0, 11.0), {"quick": (10.0, 14.0), "slow": (50.0, 80.0)}),  # half of the slow one's, at least
        ((100.0, 120.0), {"quick": (60.0, 120.0), "slow": (50.0, 110.0)}),  # not beyond the end
    ],
)
def test_windows_can_be_compared(quickest: tuple[float, float], expected: dict[str, tuple[float, float]]) -> None:
    assert alike({"quick": quickest, "slow": (50.0, 110.0)}, {"quick": 120.0, "slow": 120.0}) == expected
