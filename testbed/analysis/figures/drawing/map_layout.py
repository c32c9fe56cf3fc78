"""Geometry of network maps: the positions of sites, the paths of links and the positions of bandwidth labels.

Matplotlib's maps and the report's share it. Lengths are in any unit that is the same on both axes.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import numpy.typing as npt
lazy import networkx as nx

from testbed.analysis.figures.drawing.point_labels import Points
from testbed.analysis.text.environment import choose_rate_unit, format_range
from testbed.network.model import Link, Network, Site

type Array = npt.NDArray[np.float64]

MAX_KAMADA_SITES = 100
"""Maximum number of sites for the Kamada-Kawai layout, which takes minutes on larger graphs."""
MAX_SITES, MAX_LINKS = 101, 300
"""Maximum size of a map in a panel."""
MAX_ROUTED_SITES = 500
"""Number of sites above which their markers merge, so that links cannot avoid them."""
MAX_LINK_LABELS = 12
"""Maximum number of links that are all labelled with their bandwidth."""
NUM_SELECTED_LABELS = 3
"""Number of links that are labelled in a larger network."""
_STEPS = np.linspace(0, 1, 25)
_BENDS = np.array([0.0, *(side * bend for bend in np.geomspace(0.01, 0.35, 24) for side in (1, -1))])
"""Candidate heights of a link's arc as a fraction of its length, in order of preference."""


class LinkLabel(NamedTuple):
    """A bandwidth or an RTT, centred on a link."""

    link: Link
    text: str
    x: float
    y: float


def compute_layout(network: Network) -> Points:
    """Compute a deterministic layout: a circle around any hub for a star or a mesh, and otherwise force-directed."""
    names, degree = [site.name for site in network.sites], _count_links(network)
    if hubs := [site for site in network.sites if degree[site.name] == len(names) - 1]:
        workers = set(network.workers)
        central = [site.name for site in hubs if len(hubs) == 1 or workers.isdisjoint(site.hosts)]
        centre = central[:1] if len(names) != 2 else []
        outer = [name for name in names if name not in centre]
        angles = (math.pi / 2 - math.pi * (2 * index - 1) / len(outer) for index in range(len(outer)))
        circle = {name: (round(math.cos(a), 9), round(math.sin(a), 9)) for name, a in zip(outer, angles, strict=True)}
        return circle | dict.fromkeys(centre, (0.0, 0.0))
    graph: nx.Graph[str] = nx.Graph()
    graph.add_nodes_from(names)
    graph.add_edges_from((link.a, link.b) for link in network.links)
    positions = nx.spring_layout(graph, seed=1) if len(graph) > MAX_KAMADA_SITES else nx.kamada_kawai_layout(graph)
    coords = np.array(list(positions.values()))
    coords -= coords.mean(axis=0)
    coords = coords @ np.linalg.svd(coords, full_matrices=False)[2].T  # the longest extent is horizontal
    return {site: (float(x), float(y)) for site, (x, y) in zip(positions, coords, strict=True)}


def lengthen_links(points: Points) -> Points:
    """Make room for labels: a row of sites becomes a zigzag, and a hub and its three sites take the corners."""
    width, height = np.ptp(list(points.values()), axis=0)
    if height <= 0.2 * width:
        order = sorted(points, key=points.__getitem__)
        return {site: (x, -width * (order.index(site) % 2)) for site, (x, _) in points.items()}
    if len(points) == 4 and (0.0, 0.0) in points.values():
        return dict(zip(points, [(1.0, 1.0), (1.0, -1.0), (-1.0, -1.0), (-1.0, 1.0)], strict=True))
    return points


def fit_layout(points: Points, width: float, height: float) -> Points:
    """Stretch a layout to a rectangle that is centred on the origin. Sites in a row remain in a row."""
    coords = np.array(list(points.values()))
    low, high = coords.min(axis=0), coords.max(axis=0)
    extent = np.maximum(high - low, max(0.2 * (high - low).max(), 1e-6))
    scaled = (coords - (low + high) / 2) / extent * (width, height)
    return {site: (float(x), float(y)) for site, (x, y) in zip(points, scaled, strict=True)}


def expand_lans(network: Network) -> Network:
    """Return the network as Mininet has it, with every host as a site and its LAN as a link."""
    own = {site.name: site for site in network.sites if site.hosts == (site.name,)}
    links = []
    for link in network.links:
        host, switch = (link.a, link.b) if link.a in own else (link.b, link.a)
        is_wire = host in own and link.forward.rate is None and link.backward.rate is None
        links.append(Link(host, switch, own[host].uplink, own[host].lan) if is_wire else link)
    switches = [site for site in network.sites if site.name not in own]
    links += [Link(host, site.name, site.uplink, site.lan) for site in switches for host in site.hosts]
    sites = [*(Site(site.name, ()) for site in switches), *(Site(host, (host,)) for host in network.hosts)]
    return replace(network, sites=tuple(sites), links=tuple(links))


def reduce_network(network: Network, priority: Callable[[Link], float], keep: Collection[str] = ()) -> Network:
    """Return at most `MAX_SITES` sites and `MAX_LINKS` links, for drawing.

    It retains the sites in `keep`, those with the most links, and then the links with the lowest `priority`.
    """
    degree, links = _count_links(network), sorted(network.links, key=priority)
    rank = {end: index for index, link in reversed(list(enumerate(links))) for end in (link.a, link.b)}
    names = [site.name for site in network.sites]
    shown = set(sorted(names, key=lambda name: (name not in keep, -degree[name], rank.get(name, 0)))[:MAX_SITES])
    selected = set([link for link in links if link.a in shown and link.b in shown][:MAX_LINKS])
    sites = tuple(site for site in network.sites if site.name in shown)
    return replace(network, sites=sites, links=tuple(link for link in network.links if link in selected))


def get_min_rate(link: Link) -> float:
    """Return the bandwidth of a link's slower direction, which is infinite if the link is unshaped."""
    return min(link.forward.rate or math.inf, link.backward.rate or math.inf)


def _count_links(network: Network) -> Counter[str]:
    return Counter(end for link in network.links for end in (link.a, link.b))


def route_links(links: Sequence[Link], points: Points, radii: Array | float, margin: float) -> list[Array]:
    """Return each link's path from `a` to `b`: a straight line, or else the flattest arc that avoids all other sites.

    Args:
        links: Links between sites in `points`.
        points: Position of each site.
        radii: Half the width and half the height of each site's marker, or one radius for all.
        margin: Distance to keep from a marker. It shrinks for sites that are close to an end of the link.
    """
    sites, paths = np.array(list(points.values())), []
    centre = sites.mean(axis=0)
    for link in links:
        a, b = np.array(points[link.a]), np.array(points[link.b])
        length = math.dist(a, b) or 1.0
        tangent = (b - a) / length
        normal = np.array([-tangent[1], tangent[0]])
        normal *= 1 if (centre - a) @ normal > -1e-6 * length else -1  # bending inwards keeps the arc in the frame
        bend = 0.0
        if len(sites) <= MAX_ROUTED_SITES:
            along, across = (sites - a) @ tangent / length, (sites - a) @ normal
            to_end = np.hypot(np.minimum(along, 1 - along) * length, across)
            extent = np.broadcast_to(radii, sites.shape) @ abs(normal) if np.ndim(radii) else radii
            near = (along > 0) & (along < 1) & (to_end > 1e-6 * length)
            bend = _choose_bend(
                along[near], across[near] / length, (extent + np.minimum(margin, to_end / 4))[near] / length
            )
        paths.append(a + np.outer(_STEPS, b - a) + np.outer(4 * bend * length * _STEPS * (1 - _STEPS), normal))
    return paths


def _choose_bend(along: Array, across: Array, clearance: Array) -> float:
    """Return the height of the flattest parabola from (0, 0) to (1, 0) that clears the points as far as possible."""
    if (abs(across) >= clearance).all():
        return 0.0
    heights = 4 * _BENDS[:, None]
    distances = abs(across - heights * along * (1 - along)) / np.hypot(1, heights * (1 - 2 * along))
    return float(_BENDS[np.minimum(distances / clearance, 1).min(axis=1).round(2).argmax()])


def split_path(path: Array) -> tuple[Array, Array]:
    """Split a link's path into halves that start at its ends. A straight half has only two points."""
    middle = len(path) // 2
    step = middle if np.allclose(path[middle], (path[0] + path[-1]) / 2) else 1
    return path[: middle + 1 : step], path[::-1][: middle + 1 : step]


def choose_link_unit(links: Sequence[Link], scale: float = 1.0) -> tuple[float, str]:
    """Return the size in bit/s and the name of the unit that suits the median bandwidth, divided by `scale`."""
    rates = sorted(rate for link in links if math.isfinite(rate := get_min_rate(link)))
    return choose_rate_unit(rates[(len(rates) - 1) // 2] / scale) if rates else (1.0, "")


def label_links(
    paths: Mapping[Link, Array], priority: Callable[[Link], float], boxes: Array, font_size: float,
    format_rate: Callable[[float], str] | None = None, with_rtt: bool = False,
) -> list[LinkLabel]:  # fmt: skip
    """Place bandwidth labels where they avoid each other, sites and other links. An asymmetric link has one per half.

    Args:
        paths: Path of each link.
        priority: Sort key of the links. In a large network, only the first few are labelled.
        boxes: Areas to avoid, as rows of x, y, half the width and half the height.
        font_size: Height of a label.
        format_rate: Formats a rate in bit/s. Defaults to a bare number in the unit of `choose_link_unit`.
        with_rtt: Whether to add the RTT, below the bandwidth or between the two of an asymmetric link.
    """
    links, labels = sorted(paths, key=priority), []
    unit = choose_link_unit(links)[0]

    def format_bandwidth(rate: float | None) -> str:
        if rate is None:
            return ""
        return format_rate(rate) if format_rate else format_range([rate / unit])

    for link in links if len(links) <= MAX_LINK_LABELS else links[:NUM_SELECTED_LABELS]:
        others = [
            (path[:-1] + step * np.diff(path, axis=0))
            for key, path in paths.items()
            if key is not link
            for step in (0, 0.5)
        ]
        crossings = np.vstack(others or [np.empty((0, 2))])
        forward = format_bandwidth(link.forward.rate)
        backward = format_bandwidth(link.backward.rate)
        rtt = f"{format_range([1e3 * link.rtt])} ms" if with_rtt and link.rtt else ""
        # Each text has a preferred point of the path, from which it may move by some points.
        parts = [(rtt, 12, 2), (forward, 8, 3), (backward, 16, 3)]
        if link.forward.rate == link.backward.rate:
            parts = [(f"{forward}\n{rtt}".strip(), 12, 8)]
        for text, best, spread in parts:
            if not text:
                continue
            lines = text.splitlines()
            size = font_size * np.array([0.33 * max(map(len, lines)) + 0.1, 0.6 * len(lines)])
            offsets = np.arange(-spread, spread + 1)
            places = paths[link][best + offsets]
            covered = (size + boxes[:, 2:] - abs(places[:, None] - boxes[:, :2])).clip(min=0).prod(axis=2).sum(axis=1)
            gaps = np.linalg.norm(places[:, None] - crossings, axis=2).min(axis=1, initial=np.inf)
            crowding = (1 - gaps / (size[0] + 1.5 * font_size)).clip(min=0)  # near another link, a label is ambiguous
            x, y = places[(200 * covered / size.prod() + 60 * crowding + abs(offsets)).argmin()]
            boxes = np.vstack([boxes, [x, y, *size]])
            labels.append(LinkLabel(link, text, float(x), float(y)))
    return labels


def box_points(points: Points, radii: Array | float) -> Array:
    """Return the boxes of the sites' markers, for `label_links`."""
    sites = np.array(list(points.values()))
    return np.hstack([sites, np.broadcast_to(radii, sites.shape)])
