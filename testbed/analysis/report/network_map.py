"""The network as a map whose distances are round trips, with the load that each algorithm puts on every link.

Names stand beside the drawing as text, so that they stay legible when it shrinks.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
import pandas as pd
from matplotlib.ticker import MaxNLocator

from testbed.analysis.text.caption import span
from testbed.analysis.text.network import hosts_in_words
from testbed.network import routes
from testbed.network.model import Network, Site

WIDE, HIGH = 400, 300
"""units of the drawing."""
FARTHEST = 125
"""units from the middle; the rest is room for names."""
MOST_SITES = 100
MOST_LINKS = 300
"""More lines would cover each other, and none are drawn."""
MOST_NAMES = 16
FAINTEST = 0.12
"""opacity of an unused link."""
UNNAMED = re.compile(r"hub|site\d+")
"""what presets call sites; the hosts say more."""


@dataclass(frozen=True)
class Place:
    """A site on the map."""

    x: float
    y: float
    """percent of the width and the height."""
    name: str
    trip: str
    """round trip from the middle."""
    side: str
    """where its name stands: above, below, left or right."""
    named: bool
    """whether there is room for that."""


@dataclass(frozen=True)
class Load:
    """The links as SVG path data, by opacity."""

    shades: list[tuple[float, str]]
    fullest: str
    """For example "at most 23 %"; empty where no utilisation was recorded."""


@dataclass(frozen=True)
class NetworkMap:
    """Sites at a distance from the middle that grows with their round trip."""

    middle: str
    rings: list[tuple[float, float, str]]
    """Radius in units, percent of the height at which it is named, and its round trip."""
    places: list[Place]
    loads: list[Load]
    """for each algorithm."""


def network_map(network: Network, used: Sequence[pd.DataFrame]) -> NetworkMap | None:
    """Draw the network; `used` holds the utilisation of ports under each algorithm. None where there is no distance."""
    inhabited = [site for site in network.sites if site.hosts]
    if not 2 < len(network.sites) <= MOST_SITES or len(inhabited) < 2:
        return None
    middle = _middle(network, inhabited)
    trips = {site.name: trip for site in network.sites if (trip := _trip(network, middle, site)) is not None}
    farthest = max(trips.values())
    if not farthest:
        return None
    points = _around(network, middle, trips)
    means = [frame.mean(axis=1) if len(frame) else pd.Series(dtype=float) for frame in used]
    most = max((float(mean.max()) for mean in means if len(mean)), default=0.0)
    around = [name for name in points if name != middle.name]
    step = -(-len(around) // MOST_NAMES)
    named = {middle.name, *around[::-1][::step]}  # the farthest one among them
    sites = {site.name: site for site in network.sites}
    return NetworkMap(
        _name(middle),
        [
            _ring(1e-3 * trip, farthest)
            for trip in MaxNLocator(3, steps=[1, 2, 5, 10]).tick_values(0, 1e3 * farthest)
            if 0 < 1e-3 * trip < 1.001 * farthest
        ],
        [_place(sites[name], point, trips[name], name in named) for name, point in points.items()],
        [_load(network, points, mean, most) for mean in means],
    )


def _middle(network: Network, inhabited: Sequence[Site]) -> Site:
    """Return the server's site, or the one with the shortest round trips to all others."""
    if network.server is not None:
        return network.site_of(network.server)
    return min(inhabited, key=lambda site: sum(_trip(network, site, other) or 0.0 for other in inhabited))


def _trip(network: Network, a: Site, b: Site) -> float | None:
    """Return the round trip between two sites in seconds; None if no path joins them."""
    if a == b:
        return 0.0
    if a.hosts and b.hosts:
        return routes.round_trip(network, a.hosts[0], b.hosts[0])
    return routes.site_round_trip(network, a.name, b.name)


def _around(network: Network, middle: Site, trips: Mapping[str, float]) -> dict[str, tuple[float, float]]:
    """Place the middle, then the others around it, each beside the site that is nearest to it of those left."""
    sites = {site.name: site for site in network.sites if site.name in trips}
    farthest, points = max(trips.values()), {middle.name: (WIDE / 2, HIGH / 2)}
    last, left = sites.pop(middle.name), list(sites.values())
    count = len(left)
    for number in range(count):
        last = min(left, key=lambda site: _trip(network, last, site) or 0.0)
        left.remove(last)
        angle = 2 * math.pi * (number + 0.5) / count - math.pi / 2
        reach = _reach(trips[last.name], farthest)
        points[last.name] = (WIDE / 2 + reach * math.cos(angle), HIGH / 2 + reach * math.sin(angle))
    return points


def _reach(trip: float, farthest: float) -> float:
    """Return the distance from the middle; its square grows with the round trip, which spreads near sites out."""
    return FARTHEST * math.sqrt(trip / farthest)


def _ring(trip: float, farthest: float) -> tuple[float, float, str]:
    reach = _reach(trip, farthest)
    return round(reach, 1), round(100 * (0.5 - reach / HIGH), 1), f"{span([1e3 * trip])} ms"


def _name(site: Site) -> str:
    return hosts_in_words(site) if site.hosts and UNNAMED.fullmatch(site.name) else site.name


def _place(site: Site, point: tuple[float, float], trip: float, named: bool) -> Place:
    x, y = point[0] - WIDE / 2, point[1] - HIGH / 2
    flat = abs(x) > 0.2 * math.hypot(x, y)
    side = ("right" if x > 0 else "left") if flat else ("below" if y >= 0 else "above")
    words = f"{span([1e3 * trip])} ms" if trip else ""
    return Place(round(100 * point[0] / WIDE, 1), round(100 * point[1] / HIGH, 1), _name(site), words, side, named)


def _load(network: Network, points: Mapping[str, tuple[float, float]], mean: pd.Series[float], most: float) -> Load:
    """Draw two halves of each link, as dark as the mean utilisation by what leaves the site at that end."""
    shades: dict[float, list[str]] = {}
    for link in network.links if len(network.links) <= MOST_LINKS else ():
        ends = [np.array(points[end]) for end in (link.a, link.b) if end in points]
        if len(ends) < 2:
            continue
        half = (ends[0] + ends[1]) / 2
        for port, end in zip(link.ports, ends, strict=True):
            share = float(mean.get(port, 0.0)) / most if most else 0.0
            opacity = round(FAINTEST + (1 - FAINTEST) * share, 1) if share else FAINTEST
            shades.setdefault(opacity, []).append(f"M{end[0]:.1f} {end[1]:.1f}L{half[0]:.1f} {half[1]:.1f}")
    peak = float(mean.max()) if len(mean) else 0.0
    return Load(
        [(opacity, "".join(lines)) for opacity, lines in sorted(shades.items())], f"{100 * peak:.0f} %" if peak else ""
    )
