"""Map of a network's sites and links, using geographic coordinates if available.

Line colour and width encode bandwidth. Each half of a link represents the egress direction of the adjacent site, so an
asymmetric link has two colours.
"""

import math
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import numpy as np
from matplotlib import colormaps
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.collections import LineCollection
from matplotlib.figure import Figure
from matplotlib.lines import Line2D

from testbed.analysis.figures.comparison import save_figure
from testbed.analysis.figures.drawing import map_layout as layout
from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.inline import InlineFigure
from testbed.analysis.figures.drawing.point_labels import Points, place_labels
from testbed.analysis.figures.drawing.styles import BLACK, GREY
from testbed.analysis.figures.network_panel import IDLE_DASHES, LINK_COLOUR, draw_idle_links
from testbed.analysis.text.network import describe_topology, format_hosts, format_rate
from testbed.network.model import Link, Network
from testbed.network.routes import find_idle_links
from testbed.spec.network.topology import Topology

type RateRange = tuple[float, float]
"""Minimum and maximum bandwidth in a network."""
type Pairs = set[frozenset[str]]
"""Links, as pairs of sites."""

FIGSIZE = (10.0, 5.6)
"""Figure size in inches."""
MAX_SITE_LABELS = 60
"""Maximum number of sites for which names are shown."""
UNKNOWN_COLOUR = "#9a9a9a"


def save_network_map(topology: Topology, out_dir: Path) -> list[Path]:
    """Write `<name>.png` and `<name>.svg` to `out_dir` and return their paths."""
    return save_figure(plot_network(topology), out_dir, re.sub(r"[^\w.-]", "-", topology.network.name), vector="svg")


@escape_text
def plot_network(topology: Topology) -> Figure:
    """Draw the network, with its name and source."""
    network = topology.network
    figure = InlineFigure(figsize=FIGSIZE, facecolor="white")
    FigureCanvasAgg(figure)
    figure.text(0.015, 0.965, describe_topology(topology), fontsize=11.5, fontweight="bold", color=BLACK, va="top")
    idle = {frozenset((link.a, link.b)) for link in find_idle_links(network)}
    geographic = all(site.name in topology.coordinates for site in network.sites)
    if topology.allows_unshaped and not geographic and len(network.sites) + len(network.hosts) <= MAX_SITE_LABELS:
        network = layout.expand_lans(network)
    notes = [f"Source: {topology.source}"] if topology.source else []
    notes += ["geographic layout" if geographic else "schematic layout"]
    if any(link.forward.connection_bandwidth or link.backward.connection_bandwidth for link in network.links):
        notes += ["links show the bandwidth of one connection"]
        network = replace(network, links=tuple(map(_limit_to_one_connection, network.links)))
    if any(link.forward.rate != link.backward.rate for link in network.links):
        notes += ["each half of a link shows the egress bandwidth of the adjacent site"]
    figure.text(0.015, 0.915, "; ".join(notes), fontsize=8.5, color=GREY, va="top")
    axes = figure.add_axes((0.015, 0.09, 0.97, 0.78))
    points = _project(topology.coordinates) if geographic else layout.compute_layout(network)
    _set_limits(axes, points)
    _draw_sites(axes, network, points, _draw_links(axes, network, points, idle))
    _add_legend(figure, network, topology.allows_unshaped, idle)
    return figure


def _limit_to_one_connection(link: Link) -> Link:
    forward, backward = (
        replace(channel, rate=min(filter(None, (channel.rate, channel.connection_bandwidth)), default=None))
        for channel in (link.forward, link.backward)
    )
    return replace(link, forward=forward, backward=backward)


def _project(coords: Mapping[str, tuple[float, float]]) -> Points:
    """Project degrees to a plane, with longitude scaled by the cosine of the mean latitude."""
    mean_lat = math.radians(sum(latitude for latitude, _ in coords.values()) / len(coords))
    return {site: (longitude * math.cos(mean_lat), latitude) for site, (latitude, longitude) in coords.items()}


def _set_limits(axes: Axes, points: Points) -> None:
    """Hide the axes and set equal-aspect limits with a margin for labels."""
    xs, ys = zip(*points.values(), strict=True)
    box = axes.get_window_extent()
    # Half of the visible height, in data units.
    height = max((max(ys) - min(ys)) / 1.6, (max(xs) - min(xs)) / 1.7 * box.height / box.width, 1e-3)
    width = height * box.width / box.height
    x, y = (max(xs) + min(xs)) / 2, (max(ys) + min(ys)) / 2
    axes.set_xlim(x - width, x + width)
    axes.set_ylim(y - height, y + height)
    axes.set_axis_off()


def _draw_links(axes: Axes, network: Network, points: Points, idle: Pairs) -> list[layout.Array]:
    """Draw both halves of each link, with slower links on top to keep bottlenecks visible. Return the paths."""
    point = float(np.ptp(axes.get_xlim())) / axes.get_window_extent().width * axes.figure.dpi / 72  # in data units
    radius = point * (4 if len(network.links) > 30 else 8)
    paths = layout.route_links(network.links, points, radius, 0 if len(network.links) > 30 else 12 * point)
    by_link = dict(zip(network.links, paths, strict=True))
    draw_idle_links(axes, [path for link, path in by_link.items() if frozenset((link.a, link.b)) in idle])
    halves = [
        (channel.rate, half)
        for link, path in by_link.items()
        if frozenset((link.a, link.b)) not in idle
        for channel, half in zip((link.forward, link.backward), layout.split_path(path), strict=True)
    ]
    halves.sort(key=lambda half: -(half[0] or 0))
    rates = [rate for rate, _ in halves]
    bounds = _get_rate_range(rates)
    scale = 1.0 if len(network.links) <= 30 else 0.6
    colours = [_get_colour(rate, bounds) for rate in rates]
    widths = [scale * (1 + 2.5 * _normalise(rate, bounds)) for rate in rates]
    lines = LineCollection([half for _, half in halves], colors=colours, linewidths=widths, capstyle="butt", zorder=1)
    axes.add_collection(lines, autolim=False).set_clip_on(False)
    boxes = layout.box_points(points, radius)

    def get_priority(link: Link) -> float:
        return math.inf if frozenset((link.a, link.b)) in idle else layout.get_min_rate(link)

    for _, text, x, y in layout.label_links(by_link, get_priority, boxes, 7.5 * point, format_rate):
        box = {"facecolor": "white", "pad": 0.4, "linewidth": 0}
        axes.text(x, y, text, fontsize=7.5, color=BLACK, ha="center", va="center", zorder=2, bbox=box)
    return paths


def _get_rate_range(rates: list[float | None]) -> RateRange:
    """Return the slowest and the fastest known rate."""
    known = [rate for rate in rates if rate is not None]
    return (min(known), max(known)) if known else (1.0, 1.0)


def _normalise(rate: float | None, bounds: RateRange) -> float:
    """Map a rate to 0 (slowest) to 1 (fastest) on a logarithmic scale; 0.5 if all are equal."""
    slowest, fastest = bounds
    if rate is None or slowest == fastest:
        return 0.5
    return math.log(rate / slowest) / math.log(fastest / slowest)


def _get_colour(rate: float | None, bounds: RateRange) -> str | tuple[float, float, float, float]:
    """Return a colour from orange for the slowest rate to dark blue for the fastest."""
    if rate is None:
        return UNKNOWN_COLOUR
    return colormaps["plasma_r"](0.25 + 0.7 * _normalise(rate, bounds))


def _draw_sites(axes: Axes, network: Network, points: Points, paths: list[layout.Array]) -> None:
    """Draw the sites, sized by worker count, with a ring around the server. Label them in small networks."""
    workers = set(network.workers)
    for site in network.sites:
        x, y = points[site.name]
        num_workers = len(workers & set(site.hosts))
        size = 4 + 3 * math.sqrt(num_workers) if site.hosts else 3
        axes.plot(x, y, "o", markersize=size, color=BLACK if site.hosts else GREY, markeredgecolor="white", zorder=3)
        if network.server in site.hosts:
            axes.plot(x, y, "o", markersize=size + 5, markerfacecolor="none", markeredgecolor=BLACK, zorder=3)
    if len(network.sites) > MAX_SITE_LABELS:
        return
    hosts = {site.name: "" if site.hosts == (site.name,) else format_hosts(site) for site in network.sites}
    names = {name: f"{name}\n{text}".strip() for name, text in hosts.items()}
    place_labels(axes, names, points, paths)


def _add_legend(figure: Figure, network: Network, allows_unshaped: bool, idle: Pairs) -> None:
    """Add a legend for link bandwidths and the server marker."""
    links = [link for link in network.links if frozenset((link.a, link.b)) not in idle]
    rates = [channel.rate for link in links for channel in (link.forward, link.backward)]
    known = sorted({rate for rate in rates if rate is not None})
    handles = []
    if known:
        samples = known if len(known) <= 4 else [known[round(i * (len(known) - 1) / 3)] for i in range(4)]
        bounds = _get_rate_range(rates)
        for rate in samples:
            width = 1 + 2.5 * _normalise(rate, bounds)
            handles.append(Line2D([], [], color=_get_colour(rate, bounds), linewidth=width, label=format_rate(rate)))
    if allows_unshaped and None in rates:
        handles.append(Line2D([], [], color=UNKNOWN_COLOUR, linewidth=2, label="unlimited"))
    elif rates and not known:
        handles.append(Line2D([], [], color=UNKNOWN_COLOUR, linewidth=2, label="unknown bandwidth"))
    if idle:
        handles.append(Line2D([], [], color=LINK_COLOUR, linewidth=1, linestyle=IDLE_DASHES, label="on no route"))
    if network.server:
        handles.append(Line2D([], [], marker="o", linestyle="", ms=9, mec=BLACK, mfc="none", label="server"))
    figure.legend(handles=handles, loc="lower left", ncols=len(handles) or 1, frameon=False, fontsize=8.5)
