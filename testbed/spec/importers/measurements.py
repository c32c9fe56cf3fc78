"""Networks measured pair by pair, from a table. Its header names the quantities and their units.

    a,b,rtt_ms,gbit_per_s       a row for each pair, or one for each direction; the rate is optional
    paris,tokyo,221,0.46

    one_way_ms,paris,tokyo      a square matrix, from the row's site to the column's; or rtt_ms
    paris,,110
    tokyo,111,

Headings may be in words: "From,To,RTT (ms),Throughput (Mbit/s)". CSV in most of its forms will do (`table`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from itertools import combinations, permutations
from pathlib import Path
from typing import TypeAlias

from testbed.network.backbone import Backbone
from testbed.network.model import Channel, Link
from testbed.spec.importers.site_names import other_names, site_name_fault, tidy
from testbed.spec.parsing.csv_header import Heading, heading
from testbed.spec.parsing.csv_table import Table, read_table
from testbed.spec.parsing.diagnostics import Fault, SpecError, shown
from testbed.spec.parsing.encoding import refused
from testbed.spec.parsing.units import DURATION, RATE

HEADER = '"a,b,rtt_ms,gbit_per_s" for rows of pairs, or "one_way_ms,paris,tokyo" for a square matrix'
EITHER = '"rtt_ms" (round trip) or "one_way_ms"'
_ROUND_TRIP, _ONE_WAY = re.compile(r"\brtt|\bping|\bround.?trip"), re.compile(r"\bowd\b|\bone.?way")
_FROM = {"a", "from", "source", "src", "origin", "start"}
_TO = {"b", "to", "target", "destination", "dst", "dest", "end"}
_REMARKS = {Heading(name, "") for name in ("date", "time", "timestamp", "id", "no", "nr", "index")}
_EFFECT = re.compile(r"loss|jitter|queue|dev\b")
_RATE = re.compile(r"\brate|bandwidth|throughput|goodput|capacity|speed")

Refuse: TypeAlias = Callable[[int, str], None]
"""Records what is wrong with a line."""


@dataclass(frozen=True)
class Direction:
    """What was measured from one site to another."""

    line: int
    delay: float
    """seconds, one way; half of a round trip."""
    rate: float | None = None
    """bit/s."""


Directions: TypeAlias = dict[tuple[str, str], Direction]
"""Keyed by source and target site."""
Measured: TypeAlias = tuple[tuple[str, ...], Directions]
"""The sites, and what was measured between them."""


def from_measurements(path: Path) -> Backbone:
    """The full mesh of sites in a table; SpecError lists the faulty lines."""
    table = read_table(path)
    if not table.rows:
        raise refused(path, None, f"has no rows; start with a header like {HEADER}.")
    faults: list[Fault] = []

    def refuse(line: int, message: str) -> None:
        faults.append(Fault(str(path), line, (), message))

    head = table.rows[0]
    sites, directions = (_square if _is_square(table) else _pairs)(table, refuse)
    if not faults and 2 in map(_trips, head.cells):
        for (a, b), direction in directions.items():
            if not direction.delay and (b, a) in directions and directions[b, a].delay:
                fault = f"{shown(a)} to {shown(b)} and back takes no time, but {shown(b)} to {shown(a)} does"
                refuse(direction.line, f"{fault}; correct one of them.")
    if not faults and len(sites) < 2:
        refuse(head.line, "has fewer than two sites; a network needs two or more.")
    for fault in filter(None, map(site_name_fault, sites)):
        refuse(head.line, fault)
    if faults:
        raise SpecError(faults)
    # Each pair was measured on its direct path, even if one through a third site has less delay.
    return Backbone(
        path.stem, sites, tuple(_links(directions)), routes="fewest-links", others=other_names(sites, sites)
    )


def _links(directions: Directions) -> Iterator[Link]:
    """The links in file order. A direction that was not measured is like the opposite one."""
    for (a, b), forward in directions.items():
        backward = directions.get((b, a), forward)
        if (b, a) not in directions or forward.line <= backward.line:
            yield Link(a, b, Channel(forward.rate, forward.delay), Channel(backward.rate, backward.delay))


def _trips(cell: str) -> int:
    """One-way trips that the numbers below this heading cover: 2 for a round trip, 1, or 0 if it does not say."""
    name = heading(cell).name
    return 2 if _ROUND_TRIP.search(name) else 1 if _ONE_WAY.search(name) else 0


def _is_square(table: Table) -> bool:
    """Whether rows are named like columns; or at least not by numbers, if the first cell names a delay."""
    first, *others = table.rows[0].cells
    labels = {row.cells[0].casefold() for row in table.body}
    if any(map(_trips, others)):
        return False
    if labels & {cell.casefold() for cell in others if cell}:
        return True
    return bool(_trips(first)) and not (labels and all(label[:1].isdigit() for label in labels))


def _pairs(table: Table, refuse: Refuse) -> Measured:
    """Rows of two sites, a delay, and perhaps a rate."""
    head = table.rows[0]
    columns = _columns(table, refuse)
    if columns is None:
        return (), {}
    source, target, delay, rate = columns
    names: dict[str, str] = {}
    directions: Directions = {}
    for row in table.body:
        a, b = (tidy(row.cells[column]) for column in (source, target))
        if not a or not b:
            refuse(row.line, "names only one site; write two.")
            continue
        # "Paris" and "paris" are one site, with the name that came first
        a, b = (names.setdefault(site.casefold(), site) for site in (a, b))
        if a == b:
            continue  # within a site
        if (a, b) in directions:
            refuse(row.line, f"{shown(a)} and {shown(b)} are already on line {directions[a, b].line}; keep one.")
        directions[a, b] = Direction(row.line, 0.0)
        try:
            time = _delay(table, row.cells[delay], head.cells[delay])
            bits = None if rate is None else table.quantity(row.cells[rate], heading(head.cells[rate]).unit, RATE)
            directions[a, b] = Direction(row.line, time, bits)
        except ValueError as error:
            refuse(row.line, str(error))
    for a, b in combinations(names.values(), 2):
        if (a, b) not in directions and (b, a) not in directions:
            refuse(table.body[-1].line, f"is the last line, and no row joins {shown(a)} and {shown(b)}; add one.")
    return tuple(names.values()), directions


def _columns(table: Table, refuse: Refuse) -> tuple[int, int, int, int | None] | None:
    """The columns of the source, the target, the delay and perhaps the rate; None if the header is not clear."""
    head = table.rows[0]
    heads = {place: heading(cell) for place, cell in enumerate(head.cells) if cell}
    delays = [place for place in heads if _trips(head.cells[place])]
    rates = [place for place in heads if place not in delays and _is_rate(heads[place])]
    others = [place for place in heads if place not in delays + rates and heads[place] not in _REMARKS]
    if effects := [head.cells[place] for place in others if _EFFECT.search(heads[place].name)]:
        refuse(head.line, f"{shown(effects[0])} is not supported in a table; remove the column.")
        return None
    sites = _sites({place: heads[place].name for place in others}, min(delays + rates, default=0))
    if len(sites) == 2 and len(delays) == 1 and len(rates) <= 1:
        return sites[0], sites[1], delays[0], rates[0] if rates else None
    timed = [head.cells[place] for place in others if heads[place].unit in DURATION.units]
    if not delays and timed:
        refuse(head.line, f"{shown(timed[0])} does not say whether it is a round trip; write {EITHER}.")
    else:
        refuse(head.line, f"{shown(','.join(head.cells))} is not a valid header; write {HEADER}.")
    return None


def _sites(names: Mapping[int, str], numbers: int) -> list[int]:
    """The columns of the source and the target site, in this order; not two columns if their names are not clear.

    Without a name that says so, these are the only two, or the only two before the column where `numbers` begin. Any
    others are remarks.
    """
    sources = [place for place, name in names.items() if name in _FROM]
    targets = [place for place, name in names.items() if name in _TO]
    if len(sources) == len(targets) == 1:
        return sources + targets
    if len(names) == 2:
        return sorted(names, key=lambda place: (place in targets, place not in sources))
    return [] if sources or targets else [place for place in names if place < numbers]


def _square(table: Table, refuse: Refuse) -> Measured:
    """A delay from each row's site to each column's."""
    head = table.rows[0]
    if not _trips(head.cells[0]):
        fault = f"begins with {shown(head.cells[0])}" if head.cells[0] else "has an empty first cell"
        refuse(head.line, f"{fault}, which must say what the numbers are; write {EITHER} there.")
        return (), {}
    columns = [tidy(cell) for cell in head.cells[1:]]
    if "" in columns:
        refuse(head.line, "has a column without a site; name it.")
    names: dict[str, str] = {}
    for site in columns:
        if site.casefold() in names:
            refuse(head.line, f"names {shown(site)} twice; keep one.")
        names[site.casefold()] = site
    lines: dict[str, int] = {}
    directions: Directions = {}
    for row in table.body:
        word = tidy(row.cells[0])
        site = names.get(word.casefold(), "")
        if not site or site in lines:
            fault = f"is already on line {lines[site]}" if site else "is not a column of the header"
            refuse(row.line, f"begins with {shown(word)}, which {fault}; write one row for each column.")
            continue
        lines[site] = row.line
        for other, cell in zip(columns, row.cells[1:], strict=True):
            try:
                if cell and other != site:
                    directions[site, other] = Direction(row.line, _delay(table, cell, head.cells[0]))
            except ValueError as error:
                refuse(row.line, f"to {shown(other)}: {error}")
                directions[site, other] = Direction(row.line, 0.0)
    if missing := [site for site in columns if site not in lines]:
        refuse(table.rows[-1].line, f"is the last line, and {shown(missing[0])} has no row; add one.")
    return tuple(columns), _complete(directions, tuple(columns), lines, refuse)


def _complete(directions: Directions, sites: tuple[str, ...], lines: Mapping[str, int], refuse: Refuse) -> Directions:
    """The directions of a square matrix; one side of its diagonal may be empty or 0."""

    def has_delay(a: str, b: str) -> bool:
        return (a, b) in directions and directions[a, b].delay > 0

    half = all(has_delay(a, b) != has_delay(b, a) for a, b in combinations(sites, 2))
    if half and (len(sites) > 2 or len(directions) < 2):
        return {pair: direction for pair, direction in directions.items() if direction.delay}
    for a, b in permutations(sites, 2):
        if (a, b) not in directions and a in lines:
            refuse(lines[a], f"to {shown(b)}: the cell is empty; write the delay.")
    return directions


def _delay(table: Table, cell: str, head: str) -> float:
    """Seconds, one way."""
    return table.quantity(cell, heading(head).unit, DURATION) / _trips(head)


def _is_rate(head: Heading) -> bool:
    return head.unit in RATE.units or (not head.unit and bool(_RATE.search(head.name)))
