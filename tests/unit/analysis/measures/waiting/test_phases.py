"""Tests for the breakdown of worker time into phases."""

import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.analysis.measures.time_intervals import union_length
from testbed.analysis.measures.waiting.phases import average_phases, compute_worker_phases

NO_MESSAGES: list[tuple[str, str, float, float]] = []


def compute_phases(
    spans: list[tuple[str, str, float, float]], messages: list[tuple[str, str, float, float]]
) -> dict[str, float] | None:
    phases = compute_worker_phases(
        pd.DataFrame(spans, columns=["node", "phase", "start", "end"]).assign(algorithm="a", seed=1),
        pd.DataFrame(messages, columns=["source", "target", "sent", "arrived"]).assign(algorithm="a", seed=1),
        100.0,
    )
    return average_phases(phases)


def test_idle_time_with_message_in_flight_is_transfer() -> None:
    # Compute 0-30 s, upload 30-50 s, wait 50-70 s, download 70-100 s.
    spans = [("w", "compute", 0.0, 30.0), ("w", "recv", 30.0, 100.0), ("ps", "recv", 0.0, 100.0)]
    result = compute_phases(spans, [("w", "ps", 30.0, 50.0), ("ps", "w", 70.0, 100.0), ("v", "ps", 0.0, 100.0)])
    assert result == pytest.approx({"compute": 0.3, "transfer": 0.5, "wait": 0.2})


def test_overlapped_transfer_counts_as_compute() -> None:
    result = compute_phases([("w", "compute", 0.0, 100.0), ("w", "recv", 0.0, 100.0)], [("ps", "w", 0.0, 90.0)])
    assert result == pytest.approx({"compute": 1.0, "transfer": 0.0, "wait": 0.0})


def test_overlapping_spans_count_once_and_end_at_the_horizon() -> None:
    nan = float("nan")
    result = compute_phases([("w", "compute", 0.0, 40.0), ("w", "compute", 20.0, 50.0)], [("w", "ps", 90.0, nan)])
    assert result == pytest.approx({"compute": 0.5, "transfer": 0.1, "wait": 0.4})


def test_averages_over_workers_if_any() -> None:
    result = compute_phases([("w", "compute", 0.0, 100.0), ("v", "compute", 0.0, 50.0)], NO_MESSAGES)
    assert result == pytest.approx({"compute": 0.75, "transfer": 0.0, "wait": 0.25})
    assert compute_phases([("ps", "recv", 0.0, 100.0)], NO_MESSAGES) is None


@given(st.lists(st.tuples(st.integers(0, 50), st.integers(0, 20)), max_size=20))
def test_union_length_matches_brute_force(pairs: list[tuple[int, int]]) -> None:
    seconds = {second for start, length in pairs for second in range(start, start + length)}
    assert union_length([s for s, _ in pairs], [s + n for s, n in pairs]) == len(seconds)
