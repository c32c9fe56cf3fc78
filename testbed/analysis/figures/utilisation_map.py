"""Network maps of link utilisation, one per period of a run."""

from __future__ import annotations

from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.colors import Normalize, to_rgba
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures import paper_layout as paper
from testbed.analysis.figures.fonts import escape_text, shorten_site
from testbed.analysis.figures.link_rates import (
    find_impaired_ports,
    find_slow_ports,
    format_slowdown,
    get_leaf_labels,
    get_port_rates,
    split_periods,
)
from testbed.analysis.figures.network_map import compute_layout
from testbed.analysis.figures.paper_layout import CMAP, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.point_labels import HALO, Points
from testbed.analysis.figures.run_selection import format_run, get_run_spec, select_run
from testbed.analysis.figures.styles import BLACK, RED
from testbed.analysis.figures.traffic import compute_utilisation
from testbed.network.model import Network
from testbed.record.results import Results

Position: TypeAlias = npt.NDArray[np.float64]

COLUMNS, MAX_PANELS, DEFAULT_PANELS = 3, 9, 6
NARROW_COLUMNS = 2
MAX_SITE_LABELS = 16
"""Maximum number of sites for which names are shown. More labels would hide the links."""
MAX_THICK_LINKS = 30
"""Number of links above which lines are drawn thinner."""


@escape_text
def plot_utilisation_map(
    results: Results, algorithm: str | None = None, seed: int | None = None, width: float = PAGE_WIDTH
) -> PaperFigure | None:
    """Plot link utilisation in the first matching run, per period between link changes or in six equal periods.

    Each half-link's colour and width encode the mean egress utilisation of the adjacent site. Return None if no link is
    rate-limited or no link traffic was recorded.

    Raises:
        ValueError: If no finished run matches `algorithm` and `seed`.
    """
    run = select_run(results, algorithm, seed)
    if run is None:
        return None
    spec = get_run_spec(run)
    network, rates = spec.network, get_port_rates(run, spec)
    usage = compute_utilisation(run)
    usage = usage.loc[[port for port in usage.index if port in rates]]
    if usage.empty:
        return None
    periods = split_periods(run, spec.horizon.time, MAX_PANELS, DEFAULT_PANELS)
    means = [average_utilisation(usage, *period) for period in periods]
    notes = "Each half of a link shows the egress utilisation of the adjacent site. The layout is schematic."
    impaired = [find_impaired_ports(run, spec, *period) | find_slow_ports(rates, *period) for period in periods]
    notes += " Red outlines: links changed by events." if any(impaired) else ""
    rows = -(-len(periods) // (COLUMNS if width == PAGE_WIDTH else NARROW_COLUMNS))
    fig = paper.create_figure(run, _format_title(run, periods, means), 0.2 + 1.7 * rows, width, [notes])
    grid = paper.add_panels(fig, len(periods), -(-len(periods) // rows))
    points = _normalise(compute_layout(network))
    maximum = float(np.nanmax(means)) or 1.0
    titles = _format_periods(periods)
    for axes, title, mean, ports in zip(grid, titles, means, impaired, strict=True):
        axes.set(xlim=(-1.35, 1.35), ylim=(-1.25, 1.25))
        axes.set_axis_off()
        _draw_links(axes, network, points, dict(mean.dropna() / maximum), set(ports))
        _draw_sites(axes, network, points)
        paper.set_title(axes, title)
        # Place the note below the panel, because it may not fit next to the title.
        axes.set_title(_describe_changes(ports), loc="right", y=-0.08, fontsize=SMALL_SIZE, color=RED)
    paper.add_colour_bar(fig, grid, Normalize(0, maximum), PercentFormatter(1.0, 0))
    return fig


def average_utilisation(usage: pd.DataFrame, start: float, end: float) -> pd.Series[float]:
    """Return each port's mean utilisation over the sampling intervals that end in (start, end]."""
    ends = usage.columns.to_numpy(float)
    return usage.loc[:, (ends > start) & (ends <= end)].mean(axis=1)


def _format_title(run: Results, periods: list[tuple[float, float]], means: list[pd.Series[float]]) -> str:
    """Describe the mean utilisation, and the location and time of the peak."""
    busiest = max(range(len(periods)), key=lambda period: means[period].fillna(0).max())
    names = get_leaf_labels(get_run_spec(run).network)
    a, b = (names.get(site) or shorten_site(site) for site in str(means[busiest].idxmax()).split(">"))
    peak = f"{means[busiest].max():.0%} ({a} to {b}, {_format_periods(periods)[busiest]})"
    return f"{format_run(run)}: mean link utilisation {np.nanmean(means):.0%}, peak {peak}"


def _format_periods(periods: list[tuple[float, float]]) -> list[str]:
    """Format periods as "20-40 s", with enough digits to be accurate to 5% of the shortest period."""
    shortest = min(end - start for start, end in periods)
    ends = [end for _, end in periods]
    digits = next((n for n in range(3) if all(abs(end - round(end, n)) <= 0.05 * shortest for end in ends)), 3)
    return [f"{start:.{digits}f}\N{EN DASH}{end:.{digits}f} s" for start, end in periods]


def _describe_changes(ports: dict[str, float]) -> str:
    """Describe the slowdown of a single changed link, or count the changed links."""
    links = {frozenset(port.split(">")) for port in ports}
    if len(links) != 1:
        return f"{len(links)} links changed" if links else ""
    factor = max(ports.values())
    return format_slowdown(factor) if factor > 1 else "changed"


def _normalise(points: Points) -> Points:
    """Scale positions to span [-1, 1] on both axes."""
    coords = np.array(list(points.values()))
    low, high = coords.min(axis=0), coords.max(axis=0)
    scaled = (2 * coords - low - high) / np.maximum(high - low, 1e-6)
    return {site: (float(x), float(y)) for site, (x, y) in zip(points, scaled, strict=True)}


def _draw_links(axes: Axes, network: Network, points: Points, loads: dict[str, float], impaired: set[str]) -> None:
    """Draw both halves of each link, with busier links on top and changed links topmost with a red outline."""
    halves: dict[str, tuple[Position, Position]] = {}
    for link in network.links:
        a, b = np.array(points[link.a]), np.array(points[link.b])
        halves |= {port: (end, (a + b) / 2) for port, end in zip(link.ports, (a, b), strict=True)}
    scale = 0.6 if len(network.links) > MAX_THICK_LINKS else 1.0
    lines = []
    for port in sorted(halves, key=lambda port: (port in impaired, loads.get(port, 0.0))):
        load = loads.get(port, 0.0)
        width = scale * (0.8 + 4 * load)
        lines += [(halves[port], to_rgba(RED), width + 2)] if port in impaired else []
        lines += [(halves[port], CMAP(0.1 + 0.9 * load), width)]
    segments, colours, widths = zip(*lines, strict=True)
    axes.add_collection(LineCollection(segments, colors=colours, linewidths=widths, capstyle="butt", zorder=1))


def _draw_sites(axes: Axes, network: Network, points: Points) -> None:
    """Draw each site, with its label in the widest gap between its links."""
    axes.plot(*zip(*points.values(), strict=True), "o", color=BLACK, markersize=3.5, markeredgecolor="white", zorder=3)
    if len(network.sites) > MAX_SITE_LABELS:
        return
    names = get_leaf_labels(network)
    for site, position in points.items():
        neighbours = [link.b if link.a == site else link.a for link in network.links if site in (link.a, link.b)]
        x, y = _find_free_direction(np.array([np.subtract(points[other], position) for other in neighbours]))
        text = axes.annotate(
            names.get(site) or shorten_site(site), position,
            (5 * x, 5 * y), textcoords="offset points", fontsize=SMALL_SIZE, color=BLACK, zorder=4,
            ha="center" if abs(x) < 0.4 else "left" if x > 0 else "right",
            va="center" if abs(y) < 0.4 else "bottom" if y > 0 else "top",
        )  # fmt: skip
        text.set_path_effects(HALO)


def _find_free_direction(directions: Position) -> tuple[float, float]:
    """Return the unit vector that bisects the widest angle between the rows of `directions`."""
    angles = np.sort(np.arctan2(directions[:, 1], directions[:, 0]))
    gaps = np.diff(angles, append=angles[0] + 2 * np.pi)
    widest = int(np.argmax(gaps.round(6)))
    bisector = angles[widest] + gaps[widest] / 2
    return float(np.cos(bisector)), float(np.sin(bisector))
