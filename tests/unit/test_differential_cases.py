"""Tests of the differential case generator and its analytic bounds."""

import pytest

from tests.support.differential import Case, generate_case
from tests.support.differential_runs import Measurement


def test_cases_are_reproducible_and_span_their_ranges() -> None:
    cases = [generate_case(seed) for seed in range(200)]
    assert cases[17] == generate_case(17)
    assert len({(case.topology, case.pattern) for case in cases}) == 9
    assert max(case.count_bytes() for case in cases) <= 2e9
    for name, low, high in (("rate", 1e6, 1e10), ("round_trip", 0, 0.3), ("workers", 2, 32), ("size", 1e4, 5e8)):
        values = [getattr(case, name) for case in cases]
        assert low <= min(values) <= 2 * low
        assert high / 2 <= max(values) <= high


def test_analytic_times() -> None:
    """Links send 1,000 segments per second. Each carries 2 x 3 messages of 1,000 segments, over paths of 80 ms."""
    case = Case(0, "star", "all-to-all", workers=4, rate=1000 * 1514 * 8, round_trip=0.04, size=1000 * 1448)
    assert case.count_bytes() == 2 * 12 * 2 * case.size
    assert case.compute_lower_bound() == pytest.approx(6 - 0.011, abs=1e-4)
    # Per phase: a handshake, four doublings from 10 segments to beyond 80, and half a round trip.
    assert case.compute_ideal_time() == pytest.approx(2 * (5.5 * 0.08 + 3.01))


@pytest.mark.parametrize(
    ("virtual", "sim", "count"), [(2, 3.9, 0), (2, 4.1, 1), (3, 1.4, 1), (4.1, 4, 1), (0.9, 0.9, 2)]
)
def test_disagreements(virtual: float, sim: float, count: int) -> None:
    assert len(Measurement(virtual, sim, lower_bound=1, ideal=2, drops=0).list_disagreements()) == count
