"""Importer for pairwise latency and bandwidth measurements in CSV. The header gives the quantities and units.

    a,b,rtt_ms,gbit_per_s       edge list with one row per pair or per direction; bandwidth is optional
    paris,tokyo,221,0.46

    one_way_ms,paris,tokyo      square matrix (rows are sources, columns are targets); or rtt_ms
    paris,,110
    tokyo,111,

Headings such as "From,To,RTT (ms),Throughput (Mbit/s)" also work. See `csv_table` for the supported dialects.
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
from testbed.spec.importers.site_names import build_aliases, check_site_name, clean_name
from testbed.spec.parsing.csv_header import Heading, parse_heading
from testbed.spec.parsing.csv_table import Table, read_table
from testbed.spec.parsing.diagnostics import Diagnostic, SpecError, format_expected, quote
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.units import DURATION, RATE

HEADER = '"a,b,rtt_ms,gbit_per_s" for an edge list or "one_way_ms,paris,tokyo" for a square matrix'
DELAY_HEADINGS = '"rtt_ms" (round trip) or "one_way_ms"'
_ROUND_TRIP, _ONE_WAY = re.compile(r"\brtt|\bping|\bround.?trip"), re.compile(r"\bowd\b|\bone.?way")
_SOURCE_HEADINGS = {"a", "from", "source", "src", "origin", "start"}
_TARGET_HEADINGS = {"b", "to", "target", "destination", "dst", "dest", "end"}
_IGNORED_HEADINGS = {Heading(name, "") for name in ("date", "time", "timestamp", "id", "no", "nr", "index")}
_UNSUPPORTED_RE = re.compile(r"loss|jitter|queue|dev\b")
_RATE = re.compile(r"\brate|bandwidth|throughput|goodput|capacity|speed")

Reporter: TypeAlias = Callable[[int, str], None]
"""Callback that records an error message for a line."""


@dataclass(frozen=True)
class Direction:
    """Measurement from one site to another."""

    line: int
    delay: float
    """One-way delay in seconds."""
    rate: float | None = None
    """Bandwidth in bit/s."""


Directions: TypeAlias = dict[tuple[str, str], Direction]
"""Measurements by (source, target)."""
Measurements: TypeAlias = tuple[tuple[str, ...], Directions]
"""Site names and their pairwise measurements."""


def load_measurements(path: Path) -> Backbone:
    """Load a full mesh of sites from a table.

    Raises:
        SpecError: With all invalid lines.
    """
    table = read_table(path)
    if not table.rows:
        raise file_error(path, None, f"file is empty; expected a header such as {HEADER}.")
    errors: list[Diagnostic] = []

    def report(line: int, message: str) -> None:
        errors.append(Diagnostic(str(path), line, (), message))

    header = table.rows[0]
    sites, directions = (_parse_square if _is_square(table) else _parse_pairs)(table, report)
    if not errors and 2 in map(_get_delay_divisor, header.cells):
        for (a, b), direction in directions.items():
            if not direction.delay and (b, a) in directions and directions[b, a].delay:
                report(direction.line, f"RTT from {quote(a)} to {quote(b)} is 0, but the reverse RTT is not.")
    if not errors and len(sites) < 2:
        report(header.line, f"expected at least two sites, got {len(sites)}.")
    for problem in filter(None, map(check_site_name, sites)):
        report(header.line, problem)
    if errors:
        raise SpecError(errors)
    # Measurements describe direct paths, so use them even if a detour has lower latency.
    aliases = build_aliases(sites, sites)
    return Backbone(path.stem, sites, tuple(_build_links(directions)), routes="fewest-links", aliases=aliases)


def _build_links(directions: Directions) -> Iterator[Link]:
    """Yield the links in file order. A link measured in only one direction is assumed to be symmetric."""
    for (a, b), forward in directions.items():
        backward = directions.get((b, a), forward)
        if (b, a) not in directions or forward.line <= backward.line:
            yield Link(a, b, Channel(forward.rate, forward.delay), Channel(backward.rate, backward.delay))


def _get_delay_divisor(cell: str) -> int:
    """Return 2 for an RTT heading, 1 for a one-way delay heading and 0 otherwise."""
    name = parse_heading(cell).name
    return 2 if _ROUND_TRIP.search(name) else 1 if _ONE_WAY.search(name) else 0


def _is_square(table: Table) -> bool:
    """Detect a square matrix: row labels match column labels, or are non-numeric under a delay heading."""
    first, *others = table.rows[0].cells
    labels = {row.cells[0].casefold() for row in table.body}
    if any(map(_get_delay_divisor, others)):
        return False
    if labels & {cell.casefold() for cell in others if cell}:
        return True
    return bool(_get_delay_divisor(first)) and not (labels and all(label[:1].isdigit() for label in labels))


def _parse_pairs(table: Table, report: Reporter) -> Measurements:
    """Parse an edge list with two sites, a delay and an optional bandwidth per row."""
    header = table.rows[0]
    columns = _find_columns(table, report)
    if columns is None:
        return (), {}
    source, target, delay, rate = columns
    rate_unit = "" if rate is None else parse_heading(header.cells[rate]).unit
    names: dict[str, str] = {}
    directions: Directions = {}
    for row in table.body:
        a, b = (clean_name(row.cells[column]) for column in (source, target))
        if not a or not b:
            report(row.line, "missing site name; expected two per row.")
            continue
        # Site names are case-insensitive; the first spelling wins.
        a, b = (names.setdefault(site.casefold(), site) for site in (a, b))
        if a == b:
            continue  # ignore intra-site measurements
        if (a, b) in directions:
            report(row.line, f"duplicate pair {quote(a)}, {quote(b)}, first defined on line {directions[a, b].line}.")
        directions[a, b] = Direction(row.line, 0.0)
        try:
            latency = _parse_delay(table, row.cells[delay], header.cells[delay])
            bandwidth = None if rate is None else table.parse_cell(row.cells[rate], rate_unit, RATE)
            directions[a, b] = Direction(row.line, latency, bandwidth)
        except ValueError as error:
            report(row.line, str(error))
    for a, b in combinations(names.values(), 2):
        if (a, b) not in directions and (b, a) not in directions:
            report(table.body[-1].line, f"missing row for the pair {quote(a)}, {quote(b)}.")
    return tuple(names.values()), directions


def _find_columns(table: Table, report: Reporter) -> tuple[int, int, int, int | None] | None:
    """Return the source, target, delay and optional bandwidth column indices, or None for an invalid header."""
    header = table.rows[0]
    headings = {i: parse_heading(cell) for i, cell in enumerate(header.cells) if cell}
    delays = [i for i in headings if _get_delay_divisor(header.cells[i])]
    rates = [i for i in headings if i not in delays and _is_rate(headings[i])]
    others = [i for i in headings if i not in delays + rates and headings[i] not in _IGNORED_HEADINGS]
    if unsupported := [header.cells[i] for i in others if _UNSUPPORTED_RE.search(headings[i].name)]:
        report(header.line, f"{quote(unsupported[0])} is not supported in a table; remove the column.")
        return None
    sites = _find_site_columns({i: headings[i].name for i in others}, min(delays + rates, default=0))
    if len(sites) == 2 and len(delays) == 1 and len(rates) <= 1:
        return sites[0], sites[1], delays[0], rates[0] if rates else None
    durations = [header.cells[i] for i in others if headings[i].unit in DURATION.units]
    if not delays and durations:
        report(header.line, f"ambiguous delay column {quote(durations[0])}; use {DELAY_HEADINGS}.")
    else:
        report(header.line, f"invalid header {quote(','.join(header.cells))}; use {HEADER}.")
    return None


def _find_site_columns(names: Mapping[int, str], first_numeric: int) -> list[int]:
    """Return the source and target column indices. A result of any other length means the header is ambiguous.

    If the names are not recognised, fall back to the only two candidates or the columns before `first_numeric`.
    """
    sources = [i for i, name in names.items() if name in _SOURCE_HEADINGS]
    targets = [i for i, name in names.items() if name in _TARGET_HEADINGS]
    if len(sources) == len(targets) == 1:
        return sources + targets
    if len(names) == 2:
        return sorted(names, key=lambda i: (i in targets, i not in sources))
    return [] if sources or targets else [i for i in names if i < first_numeric]


def _parse_square(table: Table, report: Reporter) -> Measurements:
    """Parse a square matrix of delays from each row's site to each column's site."""
    header = table.rows[0]
    if not _get_delay_divisor(header.cells[0]):
        report(header.line, format_expected(f"{DELAY_HEADINGS} in the first cell", header.cells[0]))
        return (), {}
    columns = [clean_name(cell) for cell in header.cells[1:]]
    if "" in columns:
        report(header.line, "missing site name in the header.")
    names: dict[str, str] = {}
    for site in columns:
        if site.casefold() in names:
            report(header.line, f"duplicate column {quote(site)}.")
        names[site.casefold()] = site
    lines: dict[str, int] = {}
    directions: Directions = {}
    for row in table.body:
        label = clean_name(row.cells[0])
        site = names.get(label.casefold(), "")
        if not site or site in lines:
            problem = f"is already defined on line {lines[site]}" if site else "has no matching column"
            report(row.line, f"row {quote(label)} {problem}; expected one row per column.")
            continue
        lines[site] = row.line
        for other, cell in zip(columns, row.cells[1:], strict=True):
            try:
                if cell and other != site:
                    directions[site, other] = Direction(row.line, _parse_delay(table, cell, header.cells[0]))
            except ValueError as error:
                report(row.line, f"column {quote(other)}: {error}")
                directions[site, other] = Direction(row.line, 0.0)
    if missing := [site for site in columns if site not in lines]:
        report(table.rows[-1].line, f"missing row for {quote(missing[0])}.")
    return tuple(columns), _check_cells(directions, columns, lines, report)


def _check_cells(directions: Directions, sites: list[str], lines: Mapping[str, int], report: Reporter) -> Directions:
    """Check a matrix for missing cells. For a triangular matrix, drop the empty or zero half instead."""

    def has_delay(a: str, b: str) -> bool:
        return (a, b) in directions and directions[a, b].delay > 0

    is_triangular = all(has_delay(a, b) != has_delay(b, a) for a, b in combinations(sites, 2))
    if is_triangular and (len(sites) > 2 or len(directions) < 2):
        return {pair: direction for pair, direction in directions.items() if direction.delay}
    for a, b in permutations(sites, 2):
        if (a, b) not in directions and a in lines:
            report(lines[a], f"column {quote(b)}: missing delay.")
    return directions


def _parse_delay(table: Table, cell: str, header: str) -> float:
    """Parse a cell as a one-way delay in seconds."""
    return table.parse_cell(cell, parse_heading(header).unit, DURATION) / _get_delay_divisor(header)


def _is_rate(header: Heading) -> bool:
    return header.unit in RATE.units or (not header.unit and bool(_RATE.search(header.name)))
