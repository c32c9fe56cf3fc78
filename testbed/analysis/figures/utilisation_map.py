"""Link utilisation drawn on the network, a map for each period of a run."""

from __future__ import annotations

from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.colors import Normalize, to_rgba
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures.fonts import escape_text, short_place
from testbed.analysis.figures.link_rates import (
    altered_ports,
    leaf_hosts,
    port_rates,
    slow_ports,
    steady_periods,
    times_slower,
)
from testbed.analysis.figures.network_map import force_layout
from testbed.analysis.figures.paper_layout import PAGE, PALE_TO_DARK, SMALL, Sheet, colour_bar, heading, panels, sheet
from testbed.analysis.figures.point_labels import HALO, Points
from testbed.analysis.figures.run_selection import one_run, run_name, spec_of
from testbed.analysis.figures.styles import ALARM, INK
from testbed.analysis.figures.traffic import utilisation
from testbed.network.model import Network
from testbed.record.results import Results

Place: TypeAlias = npt.NDArray[np.float64]

COLUMNS, MOST_PANELS, EQUAL_PANELS = 3, 9, 6
NARROW_COLUMNS = 2
MOST_NAMES = 16
"""sites; more names would hide the links of such a small map."""
MANY = 30
"""links from which on lines are thinner."""


@escape_text
def load_map(
    results: Results, algorithm: str | None = None, seed: int | None = None, width: float = PAGE
) -> Sheet | None:
    """Draw the network once for every period between changes of links, or for six equal parts of the run.

    Each half of a link is as dark and thick as its mean utilisation by traffic leaving the site at its end. Shows the
    first finished run, of that algorithm and seed if given; ValueError if there is none. None where no link has a rate,
    or its traffic was not recorded.
    """
    run = one_run(results, algorithm, seed)
    if run is None:
        return None
    spec = spec_of(run)
    network, offered = spec.network, port_rates(run, spec)
    used = utilisation(run)
    used = used.loc[[port for port in used.index if port in offered]]
    if used.empty:
        return None
    parts = steady_periods(run, spec.horizon.time, MOST_PANELS, EQUAL_PANELS)
    means = [mean_between(used, *part) for part in parts]
    notes = "Each half of a link shows traffic leaving the site at its end. Positions have no meaning."
    altered = [altered_ports(run, spec, *part) | slow_ports(offered, *part) for part in parts]
    notes += " Red outlines: links changed by events." if any(altered) else ""
    rows = -(-len(parts) // (COLUMNS if width == PAGE else NARROW_COLUMNS))
    room = sheet(run, _finding(run, parts, means), 0.2 + 1.7 * rows, width, [notes])
    drawn = panels(room, len(parts), -(-len(parts) // rows))
    points = _spread_out(force_layout(network))
    full = float(np.nanmax(means)) or 1.0
    times = _in_words(parts)
    for axes, when, mean, ports in zip(drawn, times, means, altered, strict=True):
        axes.set(xlim=(-1.35, 1.35), ylim=(-1.25, 1.25))
        axes.set_axis_off()
        _links(axes, network, points, dict(mean.dropna() / full), set(ports))
        _sites(axes, network, points)
        heading(axes, when)
        # Below the panel, as a narrow one has no room beside its heading.
        axes.set_title(_altered_in_words(ports), loc="right", y=-0.08, fontsize=SMALL, color=ALARM)
    colour_bar(room, drawn, Normalize(0, full), PercentFormatter(1.0, 0, symbol=" %"))
    return room


def mean_between(used: pd.DataFrame, start: float, end: float) -> pd.Series[float]:
    """Return each port's mean `utilisation` over the intervals that end between two moments."""
    ends = used.columns.to_numpy(float)
    return used.loc[:, (ends > start) & (ends <= end)].mean(axis=1)


def _finding(run: Results, parts: list[tuple[float, float]], means: list[pd.Series[float]]) -> str:
    """Mean and peak utilisation, with where and when it peaked."""
    fullest = max(range(len(parts)), key=lambda part: means[part].fillna(0).max())
    names = leaf_hosts(spec_of(run).network)
    a, b = (names.get(site) or short_place(site) for site in str(means[fullest].idxmax()).split(">"))
    return (
        f"{run_name(run)}: mean link utilisation {100 * np.nanmean(means):.0f} %, "
        f"peak {100 * means[fullest].max():.0f} % ({a} to {b}, {_in_words(parts)[fullest]})"
    )


def _in_words(parts: list[tuple[float, float]]) -> list[str]:
    """Format parts like "20-40 s", with enough digits to be exact within a twentieth of the shortest part."""
    shortest = min(end - start for start, end in parts)
    ends = [end for _, end in parts]
    digits = next((n for n in range(3) if all(abs(end - round(end, n)) <= 0.05 * shortest for end in ends)), 3)
    return [f"{start:.{digits}f}\N{EN DASH}{end:.{digits}f} s" for start, end in parts]


def _altered_in_words(ports: dict[str, float]) -> str:
    """Say how much a single link changed, or how many links did."""
    links = {frozenset(port.split(">")) for port in ports}
    if len(links) != 1:
        return f"{len(links)} links changed" if links else ""
    factor = max(ports.values())
    return times_slower(factor) if factor > 1 else "changed"


def _spread_out(points: Points) -> Points:
    """Scale positions to fill -1 to 1 in both directions."""
    places = np.array(list(points.values()))
    low, high = places.min(axis=0), places.max(axis=0)
    filled = (2 * places - low - high) / np.maximum(high - low, 1e-6)
    return {site: (float(x), float(y)) for site, (x, y) in zip(points, filled, strict=True)}


def _links(axes: Axes, network: Network, points: Points, shades: dict[str, float], altered: set[str]) -> None:
    """Draw two halves per link: fuller ones on top of others, altered ones topmost and outlined in red."""
    halves: dict[str, tuple[Place, Place]] = {}
    for link in network.links:
        a, b = np.array(points[link.a]), np.array(points[link.b])
        halves |= {port: (end, (a + b) / 2) for port, end in zip(link.ports, (a, b), strict=True)}
    thin = 0.6 if len(network.links) > MANY else 1.0
    lines = []
    for port in sorted(halves, key=lambda port: (port in altered, shades.get(port, 0.0))):
        shade = shades.get(port, 0.0)
        width = thin * (0.8 + 4 * shade)
        lines += [(halves[port], to_rgba(ALARM), width + 2)] if port in altered else []
        lines += [(halves[port], PALE_TO_DARK(0.1 + 0.9 * shade), width)]
    ways, colours, widths = zip(*lines, strict=True)
    axes.add_collection(LineCollection(ways, colors=colours, linewidths=widths, capstyle="butt", zorder=1))


def _sites(axes: Axes, network: Network, points: Points) -> None:
    """Draw a dot per site, and its hosts or name in the widest gap between its links."""
    axes.plot(*zip(*points.values(), strict=True), "o", color=INK, markersize=3.5, markeredgecolor="white", zorder=3)
    if len(network.sites) > MOST_NAMES:
        return
    names = leaf_hosts(network)
    for site, place in points.items():
        others = [link.b if link.a == site else link.a for link in network.links if site in (link.a, link.b)]
        x, y = _free_direction(np.array([np.subtract(points[other], place) for other in others]))
        text = axes.annotate(
            names.get(site) or short_place(site), place,
            (5 * x, 5 * y), textcoords="offset points", fontsize=SMALL, color=INK, zorder=4,
            ha="center" if abs(x) < 0.4 else "left" if x > 0 else "right",
            va="center" if abs(y) < 0.4 else "bottom" if y > 0 else "top",
        )  # fmt: skip
        text.set_path_effects(HALO)


def _free_direction(taken: Place) -> tuple[float, float]:
    """Return the unit vector in the middle of the widest angle between the directions in the rows of `taken`."""
    angles = np.sort(np.arctan2(taken[:, 1], taken[:, 0]))
    gaps = np.diff(angles, append=angles[0] + 2 * np.pi)
    widest = int(np.argmax(gaps.round(6)))
    middle = angles[widest] + gaps[widest] / 2
    return float(np.cos(middle)), float(np.sin(middle))
