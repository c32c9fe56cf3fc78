"""Tests for the SVG timelines of the report."""

import pytest

from testbed.analysis.report.timelines import align_windows, build_timelines
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import make_run_spec


def test_bar_and_message_positions() -> None:
    """In each 10 s round, w0 and w1 compute for 2 s and 4 s. Uploads arrive at 3 s and 6 s, downloads at 10 s."""
    spans, messages = [], []
    for index in range(12):
        t = 10.0 * index
        spans += [("w0", "compute", "", t, t + 2), ("w1", "compute", "", t, t + 4)]
        spans += [("ps", "recv", "w0", t, t + 3), ("ps", "recv", "w1", t + 3, t + 6)]
        messages += [("w0", "ps", "m", index, 1000, t + 2, t + 3), ("w1", "ps", "m", index, 1000, t + 4, t + 6)]
        messages += [("ps", worker, "new", index, 1000, t + 6, t + 10) for worker in ("w0", "w1")]
    timeline = build_timelines({"a": make_run_results(make_run_spec("a", 1), spans=spans, messages=messages)})["a"]
    assert timeline.names == ["ps", "w0", "w1"]
    assert timeline.ticks == [(0.0, "40"), (33.33, "50"), (66.67, "60"), (100.0, "70")]  # three rounds in the middle
    # 1000 units span 30 s. Rows are 16 units high, including a gap of 3.
    assert timeline.compute_bars.startswith("M0.0 16h66.7v13h-66.7zM333.3 16h66.7v13h-66.7zM666.7 16h66.7")
    # From w1's upper edge, after 4 s, to the server's lower one, after 6 s.
    assert timeline.blocking_messages == "M133.3 33.6L200.0 14.4M466.7 33.6L533.3 14.4M800.0 33.6L866.7 14.4"


@pytest.mark.parametrize(
    ("window", "expected"),
    [
        ((10.0, 30.0), {"quick": (10.0, 70.0), "slow": (50.0, 110.0)}),  # matches the slow window
        ((10.0, 20.0), {"quick": (10.0, 50.0), "slow": (50.0, 90.0)}),  # capped at 4x its default length
        ((10.0, 11.0), {"quick": (10.0, 14.0), "slow": (50.0, 80.0)}),  # the slow window is at most halved
        ((100.0, 120.0), {"quick": (60.0, 120.0), "slow": (50.0, 110.0)}),  # clamped to the end of the run
    ],
)
def test_aligns_window_lengths(window: tuple[float, float], expected: dict[str, tuple[float, float]]) -> None:
    assert align_windows({"quick": window, "slow": (50.0, 110.0)}, {"quick": 120.0, "slow": 120.0}) == expected
