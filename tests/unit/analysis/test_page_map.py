"""The page's map of the network: distances are round trips, shades are utilisation."""

from __future__ import annotations

from dataclasses import replace

import pandas as pd

from testbed.analysis.report.network_map import network_map
from tests.support.result_factory import star


def test_sites_are_as_far_away_as_their_round_trips() -> None:
    """20 and 40 ms from the server's site; squares of distances grow with them, up to 125 of 400 units."""
    drawn = network_map(star(), [])
    assert drawn is not None and drawn.middle == "centre"
    places = {place.name: (place.x, place.y, place.trip, place.side) for place in drawn.places}
    assert places == {
        "centre": (50.0, 50.0, "", "below"),
        "s0": (72.1, 50.0, "20 ms", "right"),  # 200 + 125 / sqrt(2) = 288.4
        "s1": (18.8, 50.0, "40 ms", "left"),
    }
    assert (125.0, 8.3, "40 ms") in drawn.rings


def test_links_are_as_dark_as_they_are_full() -> None:
    few, many = (pd.DataFrame({1.0: [low], 2.0: [high]}, index=[port]) for port, low, high in (
        ("s0>centre", 0.1, 0.3), ("s1>centre", 0.4, 0.4)))  # fmt: skip
    drawn = network_map(star(), [few, many])
    assert drawn is not None
    assert [load.fullest for load in drawn.loads] == ["20 %", "40 %"]
    # The half at s0, half as full as the fullest of both algorithms: 0.12 + 0.88 / 2
    assert drawn.loads[0].shades[-1] == (0.6, "M288.4 150.0L244.2 150.0")
    assert drawn.loads[1].shades[-1][0] == 1.0


def test_without_a_distance_there_is_no_map() -> None:
    network = star()
    near = [replace(link, forward=replace(link.forward, delay=0.0), backward=replace(link.backward, delay=0.0))
            for link in network.links]  # fmt: skip
    assert network_map(replace(network, links=tuple(near)), []) is None
