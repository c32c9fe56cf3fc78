"""The main figure's map of the network, on which one algorithm's bottleneck is marked."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection

from testbed.analysis.figures.drawing import map_layout as layout
from testbed.analysis.figures.drawing.fonts import elide, measure_text, sanitise_text
from testbed.analysis.figures.drawing.point_labels import Points, place_labels
from testbed.analysis.figures.drawing.styles import BLACK, GREY, RED
from testbed.analysis.text.environment import format_link_ranges, format_range
from testbed.analysis.text.network import format_step_times
from testbed.listing import format_count
from testbed.network.model import Link, Network, Site
from testbed.network.routes import find_idle_links
from testbed.spec.run import Compute

FONT_SIZE = 9.0
"""Font size of the labels in points."""
MAX_NAMED_SITES = 16
"""Maximum number of sites that are all named."""
MAX_TIMED_SITES = 9
"""Maximum number of sites that have room for step times. More sites show their slowdowns."""
MAX_EQUAL_RTTS = 6
"""Maximum number of links that repeat an RTT which all have."""
MAX_NAME_WIDTH = 64.0
"""Width in points at which a site's name is elided."""
LINK_COLOUR, SITE_COLOUR = "#AEB7C2", "#2C3E50"
IDLE_DASHES = (0, (4, 3))


@dataclass(frozen=True)
class _Speeds:
    """The step times of workers that differ in speed."""

    slowdowns: dict[str, float]
    step: float
    """Seconds at slowdown 1; 0 if that is not known in advance."""
    shows_times: bool
    """Whether labels have step times, rather than slowdowns."""

    @classmethod
    def compare(cls, network: Network, compute: Compute | None) -> _Speeds | None:
        """Return the speeds, or None if they are all equal."""
        if compute is None or len(set(compute.slowdown)) < 2:
            return None
        slowdowns = dict.fromkeys(network.workers, 1.0) | dict(zip(network.workers, compute.slowdown, strict=False))
        return cls(slowdowns, compute.step, bool(compute.step) and len(network.sites) <= MAX_TIMED_SITES)

    def format(self, hosts: Iterable[str]) -> str:
        """Format the range of the step times of the workers among `hosts`."""
        factors = [self.slowdowns[host] for host in hosts if host in self.slowdowns]
        if not self.shows_times:
            return f"{format_range(factors)}x"
        return f"{format_step_times(self.step * factor for factor in factors)}/step"

    def describe(self) -> str:
        """Return the line below the map that explains the slowdowns."""
        text = f"slowdowns of {self.format(self.slowdowns)}"
        if self.step:
            return f"{text}; 1x is {format_step_times([self.step])}/step"
        return f"workers have {text}"


@dataclass(frozen=True)
class _Arrangement:
    """The places of a map's sites, links and labels, in points."""

    points: Points
    paths: dict[Link, layout.Array]
    labels: list[layout.LinkLabel]
    has_boxes: bool
    has_rtts: bool
    is_legible: bool


def draw_network(
    axes: Axes,
    network: Network,
    culprit: str = "",
    note: str = "",
    compute: Compute | None = None,
    ignored: Sequence[str] = (),
) -> str:
    """Draw a network on axes of a fixed size, and return what the links' labels show, such as "Mbit/s, RTT".

    Args:
        axes: Axes to draw on. Their data coordinates become points.
        network: Network at full scale.
        culprit: Port or host to mark in red, such as "east>west" or "w3".
        note: Line to add to the description below the map.
        compute: Compute model, whose step times are shown if they differ between workers.
        ignored: Settings that were not simulated, and are omitted.
    """
    ranges = format_link_ranges([network], ignored)
    lines = [", ".join(filter(None, [_count_nodes(network), ranges.bandwidth]))]
    if ranges.rtt:
        lines.append(f"RTT{ranges.destination} {ranges.rtt}")
    if ranges.loss:
        lines.append(f"packet loss {ranges.loss}")
    speeds = _Speeds.compare(network, compute)
    if speeds and not speeds.shows_times:
        lines.append(speeds.describe())
    idle = {frozenset((link.a, link.b)) for link in find_idle_links(network)}
    if not network.links or any(link.is_unshaped for link in network.links):
        network = layout.expand_lans(network) if not network.links or len(network.hosts) <= MAX_NAMED_SITES else network
    ends = set(culprit.split(">"))

    def is_idle(link: Link) -> bool:
        return frozenset((link.a, link.b)) in idle

    def get_priority(link: Link) -> float:
        if is_idle(link):
            return math.inf
        return -1.0 if {link.a, link.b} == ends else layout.get_min_rate(link)

    blamed = {site.name for site in network.sites if not ends.isdisjoint(site.hosts)}
    marked = blamed | ends | {site.name for site in network.sites if network.server in site.hosts}
    shown = layout.reduce_network(network, get_priority, marked)
    if len(shown.links) < len(network.links):
        lines.append(f"{len(shown.links)} of {len(network.links):,} links shown")
    if any(link.forward.rate != link.backward.rate for link in shown.links):
        lines.append("each bandwidth: from the nearer site")
    if any(map(is_idle, shown.links)):
        lines.append("dashed: no route uses the link")
    lines += [note] if note else []
    width, height = _draw_description(axes, lines)

    is_small, workers = len(shown.sites) <= MAX_NAMED_SITES, set(network.workers)
    named = [site for site in shown.sites if is_small or site.name in marked]
    names = {site.name: _name_site(site, workers, network.server, ends, speeds) for site in named}
    positions = layout.lengthen_links(layout.compute_layout(shown))
    sizes = np.array([_measure_box(names.get(name, "")) for name in positions])
    radius = 3.5 if is_small else 2.0

    def arrange(has_boxes: bool, has_rtts: bool) -> _Arrangement:
        radii: layout.Array | float = sizes if has_boxes else radius
        if has_boxes:
            points = layout.fit_layout(positions, *((width, min(height, 1.15 * width)) - 2 * sizes.max(axis=0)))
        else:
            points = layout.fit_layout(positions, *[width - (60 if is_small else 16)] * 2)
        boxes = layout.box_points(points, radii)
        routes = layout.route_links(shown.links, points, radii, 9 if has_boxes else 3)
        paths = dict(zip(shown.links, routes, strict=True))
        labels = layout.label_links(paths, get_priority, boxes, FONT_SIZE, with_rtt=has_rtts)
        labels = [label for label in labels if not is_idle(label.link)]
        is_crowded = (has_boxes and not _have_room(boxes)) or (has_rtts and not _are_legible(labels, boxes))
        return _Arrangement(points, paths, labels, has_boxes, has_rtts, is_legible=not is_crowded)

    rtts = [link.rtt for link in shown.links if not is_idle(link)]
    options = (arrange(*option) for option in _list_options(shown, rtts))
    chosen = next(option for option in options if option.is_legible)
    points = chosen.points
    paths = chosen.paths
    if not chosen.has_boxes:
        for site in named:
            if site.name not in blamed:
                names[site.name] = names[site.name].partition("\n")[0]
                if speeds and not workers.isdisjoint(site.hosts):
                    names[site.name] = f"{_name_briefly(site)}\n{speeds.format(site.hosts)}"
    routed = {link: path for link, path in paths.items() if not is_idle(link)}
    _draw_links(axes, routed, ends, {label.link for label in chosen.labels})
    draw_idle_links(axes, [path for link, path in paths.items() if is_idle(link)])
    _draw_link_labels(axes, chosen.labels, ends)
    colours = {site.name: RED if site.name in blamed else SITE_COLOUR if site.hosts else GREY for site in shown.sites}
    if chosen.has_boxes:
        _draw_boxes(axes, points, names, colours)
    else:
        x, y = np.transpose([points[name] for name in colours])
        axes.scatter(x, y, s=(2 * radius) ** 2, c=[*colours.values()], zorder=3, linewidth=0)
        place_labels(axes, names, points, [path for link, path in paths.items() if is_small or get_priority(link) < 0])
    _, unit = layout.choose_link_unit(shown.links)
    return ", ".join(filter(None, [unit, "RTT" if chosen.has_rtts else ""]))


def _list_options(network: Network, rtts: Sequence[float]) -> list[tuple[bool, bool]]:
    """Return the choices of whether sites are boxes and whether links show their `rtts`, best first."""
    if len(network.sites) > MAX_NAMED_SITES:
        return [(False, False)]
    without_rtts = [(True, False), (False, False)]
    is_repetitive = len(set(rtts)) == 1 and len(rtts) > MAX_EQUAL_RTTS
    if len(network.links) > layout.MAX_LINK_LABELS or is_repetitive or not any(rtts):
        return without_rtts
    if len(set(rtts)) == 1:  # the line below the map has it too, so the boxes matter more
        return [(True, True), (True, False), (False, True), (False, False)]
    return [(True, True), (False, True), *without_rtts]


def _are_legible(labels: Sequence[layout.LinkLabel], boxes: layout.Array) -> bool:
    """Return whether the labels cover neither each other nor the sites' `boxes`."""
    own = [(label.x, label.y, *_measure_box(label.text, padding=-0.5)) for label in labels]
    return _have_room(np.vstack([boxes, *own]), gap=0)


def _draw_description(axes: Axes, lines: Sequence[str]) -> tuple[float, float]:
    """Write lines below the map, and return the width and the height that remain for it, in points."""
    width, height = (72 * size / axes.figure.dpi for size in axes.get_window_extent().size)
    overflow = 1.2 * FONT_SIZE * max(0, len(lines) - 3)  # three lines fit below the axes
    height -= overflow
    axes.set(xlim=(-width / 2, width / 2), ylim=(-height / 2 - overflow, height / 2))
    axes.set_axis_off()
    text = "\n".join(elide(line, FONT_SIZE, width + 12) for line in lines)
    axes.text(0, -height / 2 - 4, text, ha="center", va="top", fontsize=FONT_SIZE, color=GREY)
    return width, height


def _draw_link_labels(axes: Axes, labels: Sequence[layout.LinkLabel], ends: set[str]) -> None:
    for label in labels:
        is_culprit = {label.link.a, label.link.b} == ends
        style: dict[str, Any] = {"color": RED, "weight": "bold"} if is_culprit else {"color": BLACK}
        box = {"facecolor": "white", "pad": 0.8, "linewidth": 0}
        axes.text(label.x, label.y, label.text, fontsize=FONT_SIZE, ha="center", va="center", bbox=box, **style)


def _count_nodes(network: Network) -> str:
    num_sites = sum(bool(site.hosts) for site in network.sites)
    return f"{format_count(len(network.workers), 'worker')}, {format_count(num_sites, 'site')}"


def _name_site(site: Site, workers: set[str], server: str | None, blamed: set[str], speeds: _Speeds | None) -> str:
    """Name a site and its hosts, with the workers' speeds, on up to four lines."""
    hosts = [host for host in site.hosts if host in workers]
    content = ", ".join(hosts) if len(hosts) <= 2 else f"{len(hosts):,} workers"
    if len(hosts) > 2 and (culprits := blamed.intersection(hosts)):
        content = f"{min(culprits)} + {len(hosts) - 1:,} more"
    role = "server" if server in site.hosts and server not in workers else ""
    lines = ["" if site.name in site.hosts else site.name, role, content]
    lines = [elide(line, FONT_SIZE, MAX_NAME_WIDTH) for line in lines]
    if speeds and len(hosts) == 2 and speeds.format(hosts[:1]) != speeds.format(hosts[1:]):
        lines[-1:] = [f"{elide(host, FONT_SIZE, MAX_NAME_WIDTH)}: {speeds.format([host])}" for host in hosts]
    elif speeds and hosts:
        lines.append(speeds.format(hosts))
    return "\n".join(filter(None, lines)) or sanitise_text(site.name)


def _name_briefly(site: Site) -> str:
    return elide(site.name, FONT_SIZE, MAX_NAME_WIDTH)


def _measure_box(text: str, padding: float = 3) -> tuple[float, float]:
    """Return half the width and half the height of a text's box in points."""
    lines = text.splitlines()
    width = max((measure_text(line, FONT_SIZE) for line in lines), default=0)
    return width / 2 + padding, 0.6 * FONT_SIZE * len(lines) + padding


def _have_room(boxes: layout.Array, gap: float = 12) -> bool:
    """Return whether all boxes are `gap` points apart, by default enough to see the links between them."""
    gaps = (abs(boxes[:, None, :2] - boxes[:, :2]) - boxes[:, None, 2:] - boxes[:, 2:]).max(axis=2)
    return bool((gaps[~np.eye(len(boxes), dtype=bool)] > gap).all())


def _draw_links(axes: Axes, paths: dict[Link, layout.Array], culprit: set[str], labelled: set[Link]) -> None:
    """Draw the links, with widths that grow with the logarithm of the bandwidth, and the `culprit` in red.

    In a large network, the few links that are labelled are dark, unless all have the same bandwidth.
    """
    is_small = len(paths) <= layout.MAX_LINK_LABELS
    logs = {link: math.log(layout.get_min_rate(link)) for link in paths}
    finite = [value for value in logs.values() if math.isfinite(value)] or [0.0]
    lines = []
    for link, path in paths.items():
        width = float(np.interp(logs[link], [min(finite) - 0.01, max(finite) + 0.01], [1.0, 3.6]))
        if {link.a, link.b} == culprit:
            lines.append((2, path, RED, max(width, 1.8)))
        elif is_small or link not in labelled or min(finite) == max(finite):
            lines.append((0, path, LINK_COLOUR, width if is_small else 0.35 * width))
        else:
            lines.append((1, path, SITE_COLOUR, 1.0))
    if lines:
        _, segments, colours, widths = zip(*sorted(lines, key=lambda line: line[0]), strict=True)
        collection = LineCollection(segments, colors=colours, linewidths=widths, zorder=1, clip_on=False)
        axes.add_collection(collection, autolim=False)


def draw_idle_links(axes: Axes, paths: Sequence[layout.Array]) -> None:
    """Draw the links that no route uses as thin, dashed lines."""
    if not paths:
        return
    width = 1.0 if len(paths) <= layout.MAX_LINK_LABELS else 0.4
    lines = LineCollection(paths, colors=LINK_COLOUR, linewidths=width, linestyles=[IDLE_DASHES], zorder=0.9)
    axes.add_collection(lines, autolim=False).set_clip_on(False)


def _draw_boxes(axes: Axes, points: Points, names: dict[str, str], colours: dict[str, str]) -> None:
    for site, name in names.items():
        box = {"boxstyle": "round,pad=0.3", "facecolor": colours[site], "linewidth": 0}
        axes.text(*points[site], name, fontsize=FONT_SIZE, color="white", ha="center", va="center", bbox=box, zorder=4)
