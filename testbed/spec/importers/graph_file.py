"""Importer for GML and GraphML networks, e.g. from the Internet Topology Zoo.

Delays are derived from node coordinates, and bandwidths from `LinkSpeedRaw` or a label such as "10 Gbps". Parallel
links are merged and their bandwidths summed. Hyperedges are expanded into pairwise links.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Mapping
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias
from xml.etree.ElementTree import ParseError

from topohub.graph import haversine

from testbed.network.backbone import Backbone
from testbed.network.model import Channel, Link
from testbed.spec.importers.site_names import build_aliases, check_site_name, clean_name, make_unique
from testbed.spec.importers.topohub import SECONDS_PER_KM
from testbed.spec.parsing.diagnostics import SpecError, quote
from testbed.spec.parsing.encoding import file_error, read_text
from testbed.spec.parsing.units import RATE, parse_quantity

if TYPE_CHECKING:
    import networkx as nx

SUFFIXES = (".gml", ".graphml")
_LATITUDE, _LONGITUDE = ("latitude", "lat"), ("longitude", "lon", "lng", "long")
_EMPTY_LABELS = ("", "None", "?")
_MAX_LISTED = 5
"""Maximum number of nodes listed in a message."""

Node: TypeAlias = dict[str, Any]
"""Node attributes with lower-case keys."""
Positions: TypeAlias = Mapping[Hashable, tuple[float, float]]
"""Latitude and longitude in degrees, by node."""
Rates: TypeAlias = dict[tuple[Hashable, Hashable], float | None]
"""Bandwidth in bit/s by (source, target); None if unspecified."""


def load_graph(path: Path) -> Backbone:
    """Load the sites that have coordinates, and the links between them.

    Raises:
        SpecError: If the file is invalid, a transit node has no coordinates or the graph is disconnected.
    """
    graph = _read(path)
    nodes = {key: {str(name).casefold(): value for name, value in data.items()} for key, data in graph.nodes(data=True)}
    rates = _collect_rates(graph)
    coords = {key: position for key, node in nodes.items() if (position := _get_coordinates(node))}
    for key, node in nodes.items():
        if key not in coords and _has_attr(node, "hyperedge", "1"):
            _expand_hyperedge(key, rates)
    missing = [key for key in nodes if key not in coords and not _has_attr(nodes[key], "hyperedge", "1")]
    if transit := [k for k in missing if not _has_attr(nodes[k], "internal", "0") and _is_transit(k, coords, rates)]:
        problem = f"cannot compute link delays: no coordinates for {_format_nodes(transit, nodes)}"
        raise file_error(path, None, f"{problem}; add a longitude and latitude or remove the node and its links.")
    rates = {(a, b): rate for (a, b), rate in rates.items() if a in coords and b in coords}
    _check_connected(path, coords, rates, nodes)
    labels = [_get_name(key, nodes[key]) for key in coords]
    names = dict(zip(coords, make_unique(labels), strict=True))
    for problem in filter(None, map(check_site_name, names.values())):
        raise file_error(path, None, problem)
    return Backbone(
        path.stem,
        tuple(names.values()),
        _build_links(rates, coords, names),
        {names[key]: position for key, position in coords.items()},
        aliases=build_aliases(labels, list(names.values())),
        note=f"{path.name}: skipped nodes with no coordinates: {_format_nodes(missing, nodes)}" if missing else "",
    )


def _read(path: Path) -> nx.Graph[Any]:
    """Read the graph, with nodes keyed by ID."""
    import networkx as nx  # slow to import and rarely needed

    try:
        if path.suffix.lower() == ".graphml":
            return nx.read_graphml(path)
        # The Zoo's files have parallel links without declaring a multigraph.
        text = re.sub(r"(^|\s)graph\s*\[", r"\1graph [ multigraph 1 ", read_text(path), count=1)
        if not text.isprintable() and re.search("[\udc80-\udcff]", text):
            raise file_error(path, None, "unknown encoding; save the file as UTF-8.")
        return nx.parse_gml(text.split("\n"), label="id")
    except SpecError:
        raise
    except OSError as error:
        raise file_error(path, None, f"cannot read file: {error.strerror or error}.") from None
    except (nx.NetworkXError, ParseError, ValueError, KeyError, TypeError, AttributeError) as error:
        kind = "GraphML" if path.suffix.lower() == ".graphml" else "GML"
        raise file_error(path, None, f"invalid {kind}: {error}.") from None


def _has_attr(node: Node, key: str, value: str) -> bool:
    return str(node.get(key, "")) == value


def _get_coordinates(node: Node) -> tuple[float, float] | None:
    """Return a node's latitude and longitude in degrees, or None if they are missing or invalid."""
    values = [next((node[key] for key in keys if key in node), None) for keys in (_LATITUDE, _LONGITUDE)]
    try:
        latitude, longitude = (float(degrees) for degrees in values)  # type: ignore[arg-type]  # caught below
    except (TypeError, ValueError):
        return None
    return (latitude, longitude) if abs(latitude) <= 90 and abs(longitude) <= 180 else None


def _collect_rates(graph: nx.Graph[Any]) -> Rates:
    """Return the bandwidth of each link direction. A directed edge with no reverse edge is assumed symmetric."""
    rates: Rates = {}
    for a, b, data in graph.edges(data=True):
        if a != b:
            _add_link(rates, a, b, _parse_rate(data))
            if not graph.is_directed():
                _add_link(rates, b, a, _parse_rate(data))
    return rates | {(b, a): rate for (a, b), rate in rates.items() if (b, a) not in rates}


def _add_link(rates: Rates, a: Hashable, b: Hashable, rate: float | None) -> None:
    """Add a link from `a` to `b`, merging it with any parallel link."""
    existing = rates.get((a, b), 0.0)
    rates[a, b] = None if rate is None or existing is None else existing + rate


def _parse_rate(edge: Mapping[str, Any]) -> float | None:
    try:
        raw = float(edge.get("LinkSpeedRaw", 0))
        return raw if raw > 0 else parse_quantity(str(edge.get("LinkLabel", "")), RATE)
    except ValueError:
        return None


def _expand_hyperedge(hub: Hashable, rates: Rates) -> None:
    """Replace a hyperedge node with a direct link between each pair of its neighbours."""
    inbound = {a: rate for (a, b), rate in rates.items() if b == hub}
    outbound = {b: rate for (a, b), rate in rates.items() if a == hub}
    for end in inbound:
        del rates[end, hub], rates[hub, end]
    for (a, first), (b, second) in product(inbound.items(), outbound.items()):
        if a != b:
            _add_link(rates, a, b, None if first is None or second is None else min(first, second))


def _is_transit(node: Hashable, coords: Positions, rates: Rates) -> bool:
    """Return whether the node connects at least two sites."""
    return sum(a == node and b in coords for a, b in rates) > 1


def _check_connected(path: Path, coords: Positions, rates: Rates, nodes: Mapping[Hashable, Node]) -> None:
    """Raise `SpecError` unless the sites form a connected graph with at least two nodes."""
    if len(coords) < 2:
        raise file_error(path, None, f"expected at least two nodes with a longitude and latitude, got {len(coords)}.")
    import networkx as nx

    graph: nx.Graph[Any] = nx.Graph()
    graph.add_nodes_from(coords)
    graph.add_edges_from(rates)
    largest, *others = sorted(nx.connected_components(graph), key=len, reverse=True)
    if others:
        unreachable = [key for key in coords if key not in largest]
        problem = f"no path from {quote(_get_name(next(iter(largest)), nodes[next(iter(largest))]))} to"
        raise file_error(path, None, f"{problem} {_format_nodes(unreachable, nodes)}; add a link or remove the node.")


def _build_links(rates: Rates, coords: Positions, names: Mapping[Hashable, str]) -> tuple[Link, ...]:
    """Build the links in file order."""
    links: dict[frozenset[Hashable], Link] = {}
    for a, b in rates:
        delay = SECONDS_PER_KM * haversine(coords[a][::-1], coords[b][::-1])
        forward, backward = (Channel(rate, delay) for rate in (rates[a, b], rates[b, a]))
        links.setdefault(frozenset((a, b)), Link(names[a], names[b], forward, backward))
    return tuple(links.values())


def _get_name(key: Hashable, node: Node) -> str:
    name = clean_name(str(node.get("label", "")))
    return f"site{key}" if name in _EMPTY_LABELS else name


def _format_nodes(keys: list[Hashable], nodes: Mapping[Hashable, Node]) -> str:
    """Format an abbreviated node list, such as `"GEANT" (node 5), "VIX" (node 9) and 3 more`."""
    names = [f"{quote(_get_name(key, nodes[key]))} (node {key})" for key in keys[:_MAX_LISTED]]
    return ", ".join(names) + (f" and {len(keys) - _MAX_LISTED} more" if len(keys) > _MAX_LISTED else "")
