"""Interpretation of the attributes of a graph's edges and nodes, which are read like the columns of a table."""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, Any

from testbed.listing import format_count, format_names
from testbed.spec.importers.backbones.topohub import SECONDS_PER_KM
from testbed.spec.importers.tabular.columns import ColumnReader, Values, format_column, guess_unit
from testbed.spec.importers.tabular.headings import DELAYS, LATENCY, Column
from testbed.spec.importers.tabular.json_table import build_table
from testbed.spec.parsing.mapping import COLUMN, ColumnMapping
from testbed.spec.parsing.units import RATE, parse_quantity

if TYPE_CHECKING:
    import networkx as nx

EDGE_QUANTITIES = ("bandwidth", *DELAYS, "loss", "jitter", "distance")
NODE_QUANTITIES = ("up", "down", "latitude", "longitude")
QUANTITIES = EDGE_QUANTITIES + NODE_QUANTITIES
"""Valid keys of a graph's column mapping."""
_COORDINATES = {"latitude": ("latitude", "lat"), "longitude": ("longitude", "lon", "lng", "long")}
_CONVENTIONS = {"bandwidthup": "KiB/s", "bandwidthdown": "KiB/s", "packetloss": "fraction", "packet_loss": "fraction"}
"""Units of the attributes that Shadow defines."""
_ZOO_RATES = ("linkspeedraw", "linklabel", "linkspeed", "linkspeedunits")
_EARTH_CIRCUMFERENCE_KM = 40_075

type Position = tuple[float, float]
"""Latitude and longitude in degrees."""


@dataclass(frozen=True)
class Edge:
    """Properties of an edge, in the units of `Channel`. None is unspecified."""

    rate: float | None = None
    delay: float | None = None
    loss: float = 0.0
    jitter: float = 0.0


def read_edges(
    path: Path, graph: nx.Graph[Any], mapping: ColumnMapping
) -> tuple[list[tuple[Hashable, Hashable, Edge]], list[str], str]:
    """Return the edges other than self-loops, notes on how they were read, and a hint that assigns a delay attribute.

    Raises:
        SpecError: If an attribute is invalid or ambiguous.
    """
    edges = [(a, b, data) for a, b, data in graph.edges(data=True) if a != b]
    num_loops = graph.number_of_edges() - len(edges)
    reader = _create_reader(path, graph, "edge", (data for *_, data in edges), mapping, EDGE_QUANTITIES)
    edges = [edges[int(row.cells[0])] for row in reader.rows]  # those that `where` selects
    zoo_rates = [] if "bandwidth" in mapping.columns else [_parse_zoo_rate(data) for *_, data in edges]
    selection = reader.select_delay(latency="delay", optional=True) | reader.select("loss")
    selection |= {} if any(zoo_rates) else reader.select("bandwidth")
    selection |= {"jitter": jitter} if (jitter := reader.get_mapped("jitter")) else {}
    selection = reader.resolve_units(selection, optional=EDGE_QUANTITIES)
    values = {quantity: reader.read(quantity, column) for quantity, column in selection.items()}
    unspecified: Values = [None] * len(edges)
    delays = [rtt and rtt / 2 for rtt in values["rtt"]] if "rtt" in values else values.get("delay", unspecified)
    for column in reader.resolve_units(reader.select("distance"), ["distance"]).values() if None in delays else ():
        pairs = zip(delays, reader.read("distance", column), strict=True)
        delays = [km and km * SECONDS_PER_KM if delay is None else delay for delay, km in pairs]
        reader.notes.append(f"a distance gives a delay of {SECONDS_PER_KM * 1e6:g} us per km")
    reader.raise_errors()
    if any(zoo_rates):
        values["bandwidth"] = zoo_rates
        reader.notes.append(
            f'bandwidth: "LinkSpeedRaw" or "LinkLabel" of {format_count(sum(map(bool, zoo_rates)), "edge")}'
        )
    if num_loops:
        reader.notes.append(
            f"ignored {format_count(num_loops, 'self-loop')}; set the delay within sites with the key lan"
        )
    rates, losses, jitters = (values.get(name, unspecified) for name in ("bandwidth", "loss", "jitter"))
    result = [
        (a, b, Edge(rate or None, delay, loss or 0.0, jitter or 0.0))
        for (a, b, _), rate, delay, loss, jitter in zip(edges, rates, delays, losses, jitters, strict=True)
    ]
    hidden = ("id", "key", *(_ZOO_RATES if any(zoo_rates) else ()))
    unused = [c for c in reader.list_numeric() if c.heading.casefold() not in hidden]
    names = format_names(format_column(c) for c in unused if c.quantity in ("", *DELAYS, LATENCY))
    hint = f"{mapping.suggest(columns={'delay': COLUMN})} if the one-way delay is among {names}" if names else ""
    return result, reader.describe("edge attributes", hidden), hint


def read_nodes(
    path: Path, graph: nx.Graph[Any], mapping: ColumnMapping
) -> tuple[dict[Hashable, Position], dict[Hashable, tuple[float, float]], list[str]]:
    """Return the valid coordinates and the (up, down) bandwidth of the hosts, by node, and notes on how they were read.

    Raises:
        SpecError: If an attribute is invalid or ambiguous.
    """
    nodes = (data for _, data in graph.nodes(data=True))
    reader = _create_reader(path, graph, "node", nodes, replace(mapping, where={}), NODE_QUANTITIES)
    axes, hidden = [], ["id", "label", "name", "internal", "hyperedge"]
    for axis, names in _COORDINATES.items():
        mapped = reader.get_mapped(axis)
        columns = [mapped] if mapped else [c for name in names for c in reader.columns if c.heading.casefold() == name]
        axes.append([next(filter(None, (row.cells[c.index] for c in columns)), "") for row in reader.rows])
        hidden += [column.heading.casefold() for column in columns]
    positions = {key: _parse_position(*degrees) for key, *degrees in zip(graph, *axes, strict=True)}
    selection = reader.resolve_units(reader.select("up") | reader.select("down"), optional=("up", "down"))
    rates = [reader.read(quantity, column) for quantity, column in selection.items()]
    reader.raise_errors()
    known = {key: [rate for rate in pair if rate] for key, *pair in zip(graph, *rates, strict=True)}
    host_rates = {key: (pair[0], pair[-1]) for key, pair in known.items() if pair}
    if host_rates:
        reader.notes.append("the bandwidths of a node apply to each of its hosts")
    coords = {key: position for key, position in positions.items() if position}
    return coords, host_rates, reader.describe("node attributes", hidden)


def _create_reader(
    path: Path, graph: nx.Graph[Any], kind: str, items: Iterable[Mapping[str, Any]], mapping: ColumnMapping,
    quantities: Sequence[str],
) -> ColumnReader:  # fmt: skip
    """Create a reader with one row per edge or node, whose first cell is its index.

    A graph attribute such as `delay_unit` gives the unit of a column.
    """

    def guess(quantity: str, column: Column, numbers: Sequence[float]) -> str:
        return str(graph.graph.get(f"{column.heading}_unit", "")) or _guess_attribute_unit(quantity, column, numbers)

    defaults = graph.graph.get(f"{kind}_default", {})
    table = build_table(path, [{"id": "", **defaults, **data} | {"id": index} for index, data in enumerate(items)])
    return ColumnReader(table, mapping, guess, quantities, header=True)


def _guess_attribute_unit(quantity: str, column: Column, numbers: Sequence[float]) -> str:
    """Extend `guess_unit` with the conventions of graph files, whose attributes rarely have units."""
    typical = median([number for number in numbers if number > 0] or [0])
    if (unit := _CONVENTIONS.get(column.heading.casefold())) and (quantity != "loss" or max(numbers) <= 1):
        return unit
    if quantity == "distance":
        return "km" if max(numbers) <= _EARTH_CIRCUMFERENCE_KM else ""
    if quantity in ("bandwidth", "up", "down"):
        return "bit/s" if typical >= 1e6 else ""
    return guess_unit(quantity, column, numbers)


def _parse_zoo_rate(edge: Mapping[str, Any]) -> float | None:
    try:
        raw = float(edge.get("LinkSpeedRaw", 0))
        return raw if raw > 0 else parse_quantity(str(edge.get("LinkLabel", "")), RATE)
    except TypeError, ValueError:
        return None


def _parse_position(*degrees: str) -> Position | None:
    try:
        latitude, longitude = map(float, degrees)
    except ValueError:
        return None
    return (latitude, longitude) if abs(latitude) <= 90 and abs(longitude) <= 180 else None
