"""Networks in GML and GraphML, like those of the Internet Topology Zoo: sites with coordinates, and their links.

Delays follow from the coordinates; rates are those in the file (`LinkSpeedRaw`, or a label like "10 Gbps"). Parallel
links between two sites count as one with their total rate. What the Zoo calls a hyperedge joins more than two sites:
each pair of them then has a link of its own.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias
from xml.etree.ElementTree import ParseError

from topohub.graph import haversine

from testbed.network.backbone import Backbone
from testbed.network.model import Channel, Link
from testbed.spec.importers.site_names import numbered, other_names, site_name_fault, tidy
from testbed.spec.importers.topohub import SECONDS_PER_KM
from testbed.spec.parsing.diagnostics import SpecError, shown
from testbed.spec.parsing.encoding import read_text, refused
from testbed.spec.parsing.units import RATE, parse

if TYPE_CHECKING:
    import networkx as nx

SUFFIXES = (".gml", ".graphml")
_LATITUDE, _LONGITUDE = ("latitude", "lat"), ("longitude", "lon", "lng", "long")
_NAMELESS = ("", "None", "?")
_MOST_NAMED = 5
"""nodes that a message lists."""

Node: TypeAlias = dict[str, Any]
"""The attributes of a node, with keys in lower case."""
Rates: TypeAlias = dict[tuple[Hashable, Hashable], float | None]
"""bit/s from one node to another; None if the file does not say."""


def from_graph_file(path: Path) -> Backbone:
    """The sites whose coordinates are known, and their links; SpecError says what is missing."""
    graph = _read(path)
    nodes = {key: {str(name).casefold(): value for name, value in data.items()} for key, data in graph.nodes(data=True)}
    rates = _rates(graph)
    places = {key: place for key, node in nodes.items() if (place := _place(node))}
    for key, node in nodes.items():
        if key not in places and _has(node, "hyperedge", "1"):
            _expand_hyperedge(key, rates)
    missing = [key for key in nodes if key not in places and not _has(nodes[key], "hyperedge", "1")]
    if needed := [key for key in missing if not _has(nodes[key], "internal", "0") and _is_transit(key, places, rates)]:
        fault = f"has no longitude and latitude for {_listed(needed, nodes)}, so the delays of links there are unknown"
        raise refused(path, None, f"{fault}; add them, or remove the node with its links.")
    rates = {(a, b): rate for (a, b), rate in rates.items() if a in places and b in places}
    _refuse_disconnected(path, places, rates, nodes)
    words = [_name(key, nodes[key]) for key in places]
    names = dict(zip(places, numbered(words), strict=True))
    for fault in filter(None, map(site_name_fault, names.values())):
        raise refused(path, None, fault)
    return Backbone(
        path.stem,
        tuple(names.values()),
        _links(rates, places, names),
        {names[key]: place for key, place in places.items()},
        others=other_names(words, list(names.values())),
        note=f"{path.name} without {_listed(missing, nodes)}, whose coordinates it does not give" if missing else "",
    )


def _read(path: Path) -> nx.Graph[Any]:
    """The file's graph, with nodes keyed by their ids."""
    import networkx as nx  # takes a while, and few networks come from such files

    try:
        if path.suffix.lower() == ".graphml":
            return nx.read_graphml(path)
        # The Zoo's files have parallel links without declaring a multigraph.
        text = re.sub(r"(^|\s)graph\s*\[", r"\1graph [ multigraph 1 ", read_text(path), count=1)
        if not text.isprintable() and re.search("[\udc80-\udcff]", text):
            raise refused(path, None, "has letters in an unknown encoding; save the file as UTF-8.")
        return nx.parse_gml(text.split("\n"), label="id")
    except SpecError:
        raise
    except OSError as error:
        raise refused(path, None, f"cannot be read: {error.strerror or error}.") from None
    except (nx.NetworkXError, ParseError, ValueError, KeyError, TypeError, AttributeError) as error:
        kind = "GraphML" if path.suffix.lower() == ".graphml" else "GML"
        raise refused(path, None, f"is not {kind} that networkx can read: {error}.") from None


def _has(node: Node, key: str, value: str) -> bool:
    return str(node.get(key, "")) == value


def _place(node: Node) -> tuple[float, float] | None:
    """Latitude and longitude in degrees."""
    values = [next((node[key] for key in keys if key in node), None) for keys in (_LATITUDE, _LONGITUDE)]
    try:
        latitude, longitude = (float(degrees) for degrees in values)  # type: ignore[arg-type]  # caught below
    except (TypeError, ValueError):
        return None
    return (latitude, longitude) if abs(latitude) <= 90 and abs(longitude) <= 180 else None


def _rates(graph: nx.Graph[Any]) -> Rates:
    """The rates of every link in both directions; where a directed graph has one only, the other is the same."""
    rates: Rates = {}
    for a, b, data in graph.edges(data=True):
        if a != b:
            _add(rates, a, b, _rate(data))
            if not graph.is_directed():
                _add(rates, b, a, _rate(data))
    return rates | {(b, a): rate for (a, b), rate in rates.items() if (b, a) not in rates}


def _add(rates: Rates, a: Hashable, b: Hashable, rate: float | None) -> None:
    """Add a link from `a` to `b`, in parallel to those that there are."""
    present = rates.get((a, b), 0.0)
    rates[a, b] = None if rate is None or present is None else present + rate


def _rate(edge: Mapping[str, Any]) -> float | None:
    try:
        raw = float(edge.get("LinkSpeedRaw", 0))
        return raw if raw > 0 else parse(str(edge.get("LinkLabel", "")), RATE)
    except ValueError:
        return None


def _expand_hyperedge(joint: Hashable, rates: Rates) -> None:
    """Replace a node that only joins lines by a direct link between each pair of its neighbours."""
    inbound = {a: rate for (a, b), rate in rates.items() if b == joint}
    outbound = {b: rate for (a, b), rate in rates.items() if a == joint}
    for end in inbound:
        del rates[end, joint], rates[joint, end]
    for a, first in inbound.items():
        for b, second in outbound.items():
            if a != b:
                _add(rates, a, b, None if first is None or second is None else min(first, second))


def _is_transit(node: Hashable, places: Mapping[Hashable, Any], rates: Rates) -> bool:
    """Whether a path between two sites may lead through the node."""
    return sum(a == node and b in places for a, b in rates) > 1


def _refuse_disconnected(
    path: Path, places: Mapping[Hashable, Any], rates: Rates, nodes: Mapping[Hashable, Node]
) -> None:
    """SpecError if there are fewer than two sites, or some are not connected."""
    if len(places) < 2:
        fault = f"gives the longitude and latitude of {len(places) or 'no'} node{'s' * (len(places) != 1)}"
        raise refused(path, None, f"{fault}, and a network needs two or more; delays follow from them.")
    import networkx as nx

    graph: nx.Graph[Any] = nx.Graph()
    graph.add_nodes_from(places)
    graph.add_edges_from(rates)
    largest, *others = sorted(nx.connected_components(graph), key=len, reverse=True)
    if others:
        unreachable = [key for key in places if key not in largest]
        fault = f"no path leads from {shown(_name(next(iter(largest)), nodes[next(iter(largest))]))} to"
        raise refused(path, None, f"{fault} {_listed(unreachable, nodes)}; add a link, or remove the node.")


def _links(
    rates: Rates, places: Mapping[Hashable, tuple[float, float]], names: Mapping[Hashable, str]
) -> tuple[Link, ...]:
    """The links in file order."""
    links: dict[frozenset[Hashable], Link] = {}
    for a, b in rates:
        delay = SECONDS_PER_KM * haversine(places[a][::-1], places[b][::-1])
        forward, backward = (Channel(rate, delay) for rate in (rates[a, b], rates[b, a]))
        links.setdefault(frozenset((a, b)), Link(names[a], names[b], forward, backward))
    return tuple(links.values())


def _name(key: Hashable, node: Node) -> str:
    name = tidy(str(node.get("label", "")))
    return f"site{key}" if name in _NAMELESS else name


def _listed(keys: list[Hashable], nodes: Mapping[Hashable, Node]) -> str:
    """For example "GEANT" (node 5), "VIX" (node 9) and 3 more."""
    names = [f"{shown(_name(key, nodes[key]))} (node {key})" for key in keys[:_MOST_NAMED]]
    return ", ".join(names) + (f" and {len(keys) - _MOST_NAMED} more" if len(keys) > _MOST_NAMED else "")
