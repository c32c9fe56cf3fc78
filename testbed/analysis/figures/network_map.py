"""Map of a network: its sites, at their real positions if known, and the rates of its links.

A link's colour and width show its rate. Each half stands for traffic leaving the site at its end, so an asymmetric link
has two colours.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TypeAlias

import networkx as nx
import numpy as np
from matplotlib import colormaps
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.collections import LineCollection
from matplotlib.figure import Figure
from matplotlib.lines import Line2D

from testbed.analysis.figures.comparison import save
from testbed.analysis.figures.fonts import escape_text
from testbed.analysis.figures.inline import InlineFigure
from testbed.analysis.figures.point_labels import Points, place_labels
from testbed.analysis.figures.styles import GREY, INK
from testbed.analysis.text.network import headline, hosts_in_words, rate_in_words
from testbed.network.model import Network
from testbed.spec.network.topology import Topology

Ends: TypeAlias = tuple[float, float]
"""The slowest and the fastest rate of a network."""

SIZE = (10.0, 5.6)
"""inches."""
MOST_NAMES = 60
"""sites; more names would hide each other."""
MOST_RATES = 12
"""links up to which rates are written beside them."""
MOST_IN_BALANCE = 100
"""sites up to which the Kamada-Kawai layout is used; it would take minutes for more."""
UNKNOWN = "#9a9a9a"


def draw_network(topology: Topology, folder: Path) -> list[Path]:
    """Write `<name>.png` and `<name>.svg` into `folder`; return both."""
    return save(network_figure(topology), folder, re.sub(r"[^\w.-]", "-", topology.network.name), vector="svg")


@escape_text
def network_figure(topology: Topology) -> Figure:
    """Draw the network, with its name and source."""
    network = topology.network
    figure = InlineFigure(figsize=SIZE, facecolor="white")
    FigureCanvasAgg(figure)
    figure.text(0.015, 0.965, headline(topology), fontsize=11.5, fontweight="bold", color=INK, va="top")
    known = all(site.name in topology.places for site in network.sites)
    notes = [f"Source: {topology.source}"] if topology.source else []
    notes += ["positions by longitude and latitude" if known else "positions have no meaning"]
    if any(link.forward.rate != link.backward.rate for link in network.links):
        notes += ["each half of a link shows the rate leaving that end"]
    figure.text(0.015, 0.915, "; ".join(notes), fontsize=8.5, color=GREY, va="top")
    axes = figure.add_axes((0.015, 0.09, 0.97, 0.78))
    points = _on_a_map(topology.places) if known else force_layout(network)
    _frame(axes, points)
    _links(axes, network, points)
    _sites(axes, network, points)
    _legend(figure, network)
    return figure


def _on_a_map(places: Mapping[str, tuple[float, float]]) -> Points:
    """Project degrees to a plane, with longitude scaled by the cosine of the mean latitude."""
    middle = math.radians(sum(latitude for latitude, _ in places.values()) / len(places))
    return {site: (longitude * math.cos(middle), latitude) for site, (latitude, longitude) in places.items()}


def force_layout(network: Network) -> Points:
    """Return positions that keep linked sites close together; deterministic."""
    graph: nx.Graph[str] = nx.Graph()
    graph.add_nodes_from(site.name for site in network.sites)
    graph.add_edges_from((link.a, link.b) for link in network.links)
    positions = nx.spring_layout(graph, seed=1) if len(graph) > MOST_IN_BALANCE else nx.kamada_kawai_layout(graph)
    return {site: (float(x), float(y)) for site, (x, y) in positions.items()}


def _frame(axes: Axes, points: Points) -> None:
    """Leave room for names around the outermost sites, use the same scale both ways, and hide the axes."""
    xs, ys = zip(*points.values(), strict=True)
    box = axes.get_window_extent()
    # half of the visible height, in the units of the points
    height = max((max(ys) - min(ys)) / 1.6, (max(xs) - min(xs)) / 1.7 * box.height / box.width, 1e-3)
    width = height * box.width / box.height
    x, y = (max(xs) + min(xs)) / 2, (max(ys) + min(ys)) / 2
    axes.set_xlim(x - width, x + width)
    axes.set_ylim(y - height, y + height)
    axes.set_axis_off()


def _links(axes: Axes, network: Network, points: Points) -> None:
    """Draw two halves per link, slow ones on top, as they are the bottlenecks."""
    halves = []
    for link in network.links:
        a, b = np.array(points[link.a]), np.array(points[link.b])
        middle = (a + b) / 2
        halves += [(link.forward.rate, a, middle), (link.backward.rate, b, middle)]
    halves.sort(key=lambda half: -(half[0] or 0))
    rates = [rate for rate, _, _ in halves]
    ends = _ends(rates)
    thin = 1.0 if len(network.links) <= 30 else 0.6
    axes.add_collection(
        LineCollection(
            [[start, end] for _, start, end in halves],
            colors=[_colour(rate, ends) for rate in rates],
            linewidths=[thin * (1 + 2.5 * _share(rate, ends)) for rate in rates],
            capstyle="butt",
            zorder=1,
        )
    )
    if len(network.links) <= MOST_RATES and len(set(rates)) > 1:
        _rates(axes, network, points)


def _rates(axes: Axes, network: Network, points: Points) -> None:
    """Write the rate on each half of a link, or once in its middle if both are equal."""
    for link in network.links:
        alike = link.forward.rate == link.backward.rate
        written = [(link.forward.rate, 0.5)] if alike else [(link.forward.rate, 0.36), (link.backward.rate, 0.6)]
        for rate, way in written:
            if rate is not None:
                x, y = (1 - way) * np.array(points[link.a]) + way * np.array(points[link.b])
                axes.text(
                    x, y, rate_in_words(rate), fontsize=7.5, color=INK, ha="center", va="center", zorder=2,
                    bbox={"facecolor": "white", "pad": 0.4, "linewidth": 0},
                )  # fmt: skip


def _ends(rates: list[float | None]) -> Ends:
    """Return the slowest and the fastest known rate."""
    known = [rate for rate in rates if rate is not None]
    return (min(known), max(known)) if known else (1.0, 1.0)


def _share(rate: float | None, ends: Ends) -> float:
    """Map a rate to 0 (slowest) to 1 (fastest) on a logarithmic scale; 0.5 if all are equal."""
    slowest, fastest = ends
    if rate is None or slowest == fastest:
        return 0.5
    return math.log(rate / slowest) / math.log(fastest / slowest)


def _colour(rate: float | None, ends: Ends) -> str | tuple[float, float, float, float]:
    """Return a colour from orange for the slowest rate to dark blue for the fastest."""
    if rate is None:
        return UNKNOWN
    return colormaps["plasma_r"](0.25 + 0.7 * _share(rate, ends))


def _sites(axes: Axes, network: Network, points: Points) -> None:
    """Draw a dot per site, larger with more workers, a ring around the server, and names if there is room."""
    workers = set(network.workers)
    for site in network.sites:
        x, y = points[site.name]
        here = len(workers & set(site.hosts))
        size = 4 + 3 * math.sqrt(here) if site.hosts else 3
        axes.plot(x, y, "o", markersize=size, color=INK if site.hosts else GREY, markeredgecolor="white", zorder=3)
        if network.server in site.hosts:
            axes.plot(x, y, "o", markersize=size + 5, markerfacecolor="none", markeredgecolor=INK, zorder=3)
    if len(network.sites) > MOST_NAMES:
        return
    names = {site.name: f"{site.name}\n{hosts_in_words(site)}".strip() for site in network.sites}
    place_labels(axes, names, points, [(link.a, link.b) for link in network.links])


def _legend(figure: Figure, network: Network) -> None:
    """Explain colours and rings."""
    rates = [channel.rate for link in network.links for channel in (link.forward, link.backward)]
    known = sorted({rate for rate in rates if rate is not None})
    marks = []
    if known:
        chosen = known if len(known) <= 4 else [known[round(i * (len(known) - 1) / 3)] for i in range(4)]
        for rate in chosen:
            width = 1 + 2.5 * _share(rate, _ends(rates))
            marks.append(Line2D([], [], color=_colour(rate, _ends(rates)), linewidth=width, label=rate_in_words(rate)))
    elif rates:
        marks.append(Line2D([], [], color=UNKNOWN, linewidth=2, label="rate unknown"))
    if network.server:
        ring = Line2D([], [], marker="o", linestyle="", markersize=9, markeredgecolor=INK, label="server")
        ring.set_markerfacecolor("none")
        marks.append(ring)
    figure.legend(handles=marks, loc="lower left", ncols=len(marks) or 1, frameon=False, fontsize=8.5)
