"""Tests for the tables of the page on bandwidth requirements."""

from docs.generators.link_speed_tables import format_utilisation
from docs.generators.published import Publication
from testbed.analysis.measures.cost.link_speed import BandwidthCurve, BandwidthPoint, RoundStats
from testbed.analysis.sweep import SweepSummary


def make_curve(blocked, rates=(1e9,), **axis_values):
    """Rounds have 9 s of compute and 125 MB of traffic. `blocked` lists the idle time of each seed."""
    by_seed = {seed: RoundStats(9.0, seconds, 125e6) for seed, seconds in enumerate(blocked)}
    return BandwidthCurve("a", axis_values, tuple(BandwidthPoint(rate, by_seed) for rate in rates))


def publish(*curves):
    return Publication("x.yaml", "virtual", 1, 0, (), {}, {}, SweepSummary("x", (), bandwidth_curves=curves))


def test_settings_are_side_by_side() -> None:
    lossless = publish(make_curve([9], rtt="100 ms", tcp="stock"), make_curve([3], rtt="100 ms", tcp="tuned"))
    lossy = publish(make_curve([81, 91, 171], tcp="stock"), make_curve([6, 6, 6], tcp="tuned"))
    header, _, first, second, _, note = format_utilisation(lossless, lossy).splitlines()
    assert header == "| RTT | Bandwidth | Ideal link | stock | tuned |"
    assert first == "| 100 ms | 1 Gbit/s | 90.0% | 50.0% (9.0 s) | 75.0% (3.0 s) |"
    assert second == "| 100 ms, 0.1% loss | 1 Gbit/s | 90.0% | 9.0% (91 s) | 60.0% (6.0 s) |"
    assert "3 seeds, which differ by at most 5.0 percentage points" in note
