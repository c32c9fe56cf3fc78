"""Tests for the report's network map, where distance encodes RTT and shade encodes utilisation."""

from dataclasses import replace

import pandas as pd

from testbed.analysis.report.network_map import build_network_map
from tests.support.result_factory import build_star


def test_site_distance_follows_rtt() -> None:
    """The RTTs are 20 ms and 40 ms. The radius grows with the square root of the RTT, up to 125 of 400 units."""
    chart = build_network_map(build_star(), [])
    assert chart is not None and chart.centre == "centre"
    sites = {site.name: (site.x, site.y, site.rtt, site.side) for site in chart.markers}
    assert sites == {
        "centre": (50.0, 50.0, "", "below"),
        "s0": (72.1, 50.0, "20 ms", "right"),  # 200 + 125 / sqrt(2) = 288.4
        "s1": (18.8, 50.0, "40 ms", "left"),
    }
    assert (125.0, 8.3, "40 ms") in chart.rings


def test_link_shade_follows_utilisation() -> None:
    light, heavy = (pd.DataFrame({1.0: [low], 2.0: [high]}, index=[port]) for port, low, high in (
        ("s0>centre", 0.1, 0.3), ("s1>centre", 0.4, 0.4)))  # fmt: skip
    chart = build_network_map(build_star(), [light, heavy])
    assert chart is not None
    assert [load.peak for load in chart.loads] == ["20%", "40%"]
    # The half-link at s0 is 20% used: 0.25 + 0.75 * 0.2.
    assert chart.loads[0].shades[-1] == (0.4, "M288.4 150.0L244.2 150.0")
    assert chart.loads[1].shades[-1][0] == 0.55


def test_no_map_without_latency() -> None:
    network = build_star()
    links = [replace(link, forward=replace(link.forward, delay=0.0), backward=replace(link.backward, delay=0.0))
            for link in network.links]  # fmt: skip
    assert build_network_map(replace(network, links=tuple(links)), []) is None
