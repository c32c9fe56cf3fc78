"""Importer for availability traces, in one of three layouts.

    time,host,state      time,w1,w2      host,start,end,state
    20,w3,down           0,1,1           w3,20,30,down
    30,w3,up             20,1,0          w4,45,,down

Without a host column, the first and the last layout describe a single machine. Elapsed times are used as they are, and
dates are relative to the earliest one.
"""

from __future__ import annotations

import math
import re
from collections import defaultdict
from dataclasses import dataclass
from decimal import Decimal
from operator import itemgetter
from pathlib import Path
from typing import TypeAlias

from testbed.spec.importers.columns import MISSING, ColumnReader, format_column, pluralise
from testbed.spec.importers.formats import read_measurement_table
from testbed.spec.importers.headings import Column
from testbed.spec.importers.mapping import ColumnMapping
from testbed.spec.importers.trace_times import find_time_column, read_times
from testbed.spec.parsing.diagnostics import format_expected
from testbed.spec.parsing.encoding import file_error

HEADER = '"time_s,host,state"'
QUANTITIES = ("time", "end", "duration", "host", "state")
"""Valid keys of a trace's column mapping."""
_UP = "1 1.0 true yes up on online available alive active running add added join joined start started recovered"
_DOWN = (
    "0 0.0 false no down off offline unavailable dead inactive stopped remove removed leave left stop fail failed "
    "failure crash crashed preempted terminated"
)
_STATES = dict.fromkeys(_UP.split(), True) | dict.fromkeys(_DOWN.split(), False)
"""Whether a machine is available, by lower-case cell."""
_MACHINE = r"\b(?:host|hostname|node|worker|client|device|machine|instance|peer|server)\b"
_PATTERNS = {
    "host": rf"{_MACHINE}|\b(?:name|id|guid)\b",
    "state": r"\b(?:state|status|up|online|available|availability|alive|active|event|action|type)\b",
    "end": r"\b(?:end|ended|endtime|stop|finish|until|to|recovered|recovery|repaired|restored|up at)\b",
    "duration": r"\b(?:duration|length|lasts|downtime|uptime)\b",
    "time": r"\b(?:start|started|starttime|begin|from|at|failed|failure)\b",
}
_BEFORE_START = Decimal("-Infinity")
_DOWN_FLAG = re.compile(r"(?:(?:is|was|has) )?(?:down|offline|unavailable|inactive|dead|failed|crashed|preempted)")
"""Heading of a column in which 1, true or yes means that the machine is unavailable."""
_BOOLEANS = ("1", "1.0", "true", "yes", "0", "0.0", "false", "no")
_OUTAGE_HEADING = re.compile(r"\b(?:down|downtime|outage|fail|failed|failure|offline)\b")

Outages: TypeAlias = tuple[tuple[float, float], ...]
"""Start and end in seconds of each period in which a machine is unavailable. The last may end at infinity."""
_Events: TypeAlias = dict[str, list[tuple[Decimal, bool]]]
"""Times at which each machine was observed, and whether it was available."""


@dataclass(frozen=True)
class AvailabilityTrace:
    """An imported availability trace."""

    machines: dict[str, Outages]
    """Outages by machine, in order of first appearance. The only name is empty if the file has no names."""
    length: float
    """Time of the last entry in seconds."""
    notes: tuple[str, ...]
    """Description of how the file was read: a summary, followed by details."""


def load_availability(path: Path, mapping: ColumnMapping, intervals: str | None = None) -> AvailabilityTrace:
    """Read a trace. `intervals` is "up" or "down": the state during intervals that have no state column.

    Raises:
        SpecError: If the file is invalid or ambiguous.
    """
    table = read_measurement_table(path)
    if not table.rows:
        raise file_error(path, None, f"file is empty; expected a header such as {HEADER}.")
    reader = ColumnReader(table, mapping)
    if not reader.rows:
        raise reader.error("the file has no rows below its header.")
    end = _find_column(reader, "end")
    start = _find_start_column(reader, end)
    times, is_absolute = read_times(reader, start)
    reader.raise_errors()
    ends = _read_ends(reader, times, end)
    events = _read_samples(reader, times) if ends is None else _read_intervals(reader, times, ends, start, intervals)
    reader.raise_errors()
    if intervals and ends is None:
        reader.notes.append('"intervals" is ignored, because the rows have no end or duration')
    origin = min(times) if is_absolute else Decimal(0)
    if min(times) < origin:
        raise file_error(path, reader.rows[times.index(min(times))].line or None, "times must not be negative.")
    machines = {name: _find_outages(observations, origin) for name, observations in events.items()}
    length = float(max(time for time in (*times, *(ends or ())) if time is not None) - origin)
    counts = f"{pluralise(sum(map(len, machines.values())), 'outage')} of {pluralise(len(machines), 'machine')}"
    return AvailabilityTrace(machines, length, (f"{path.name}: {counts} in {length:,.6g} s", *reader.describe()))


def _find_column(reader: ColumnReader, quantity: str) -> Column | None:
    if quantity in reader.mapping.columns:
        return reader.get_mapped(quantity)
    matches = [column for column in reader.list_free() if re.search(_PATTERNS[quantity], column.name)]
    if quantity != "host":
        return next(iter(matches), None)
    names = [column for column in matches if not re.search(_PATTERNS["state"], column.name)]  # not "node_state"
    return min(names, key=lambda column: not re.search(_MACHINE, column.name), default=None)  # not "row_id"


def _find_start_column(reader: ColumnReader, end: Column | None) -> Column:
    for column in (_find_column(reader, "time"), find_time_column(reader)):
        if column and column != end and ("time" in reader.mapping.columns or not _is_down_flag(reader, column)):
            return column
    hint = f"use a header such as {HEADER}, or add e.g. {reader.mapping.suggest(columns={'time': 1})}"
    raise reader.error(f"no time column ({reader.format_header()}); {hint}.")


def _read_ends(reader: ColumnReader, starts: list[Decimal], column: Column | None) -> list[Decimal | None] | None:
    """Return the end of each row's interval, with None for an open end. Return None if the rows are not intervals."""
    if column is None:
        if (column := _find_column(reader, "duration")) is None:
            return None
        if not (column.unit or "duration" in reader.mapping.units) and reader.units["time"] in ("s", "ms"):
            reader.units["duration"] = reader.units["time"]
        else:
            reader.resolve_units({"duration": column})
        pairs = zip(starts, reader.read("duration", column), strict=True)
        return [None if length is None else start + Decimal(repr(length)) for start, length in pairs]
    rows, is_closed = reader.rows, [cell.casefold() not in MISSING for cell in reader.list_cells(column)]
    reader.rows = [row for row, closed in zip(rows, is_closed, strict=True) if closed]
    times = iter(read_times(reader, column, "end")[0] if reader.rows else ())
    reader.raise_errors()
    reader.rows = rows
    return [next(times) if closed else None for closed in is_closed]


def _read_names(reader: ColumnReader, column: Column | None) -> list[str]:
    if column is None:
        return [""] * len(reader.rows)
    reader.use("host", column)
    for row in reader.rows:
        if not row.cells[column.index]:
            reader.report(row.line, f"missing name in {format_column(column)}.")
    return reader.list_cells(column)


def _has_states(reader: ColumnReader, column: Column) -> bool:
    """Return whether most cells of a column are states, so that the others are errors."""
    cells = [cell.casefold() for cell in reader.list_cells(column) if cell.casefold() not in MISSING]
    return 2 * sum(cell in _STATES for cell in cells) > len(cells)


def _is_down_flag(reader: ColumnReader, column: Column) -> bool:
    """Return whether a column has a heading such as "is_down" and only Boolean cells."""
    cells = {cell.casefold() for cell in reader.list_cells(column)}
    return bool(_DOWN_FLAG.fullmatch(column.name)) and cells <= {*_BOOLEANS, *MISSING}


def _is_row_index(reader: ColumnReader, column: Column) -> bool:
    """Return whether a column is the unnamed index that pandas writes before the named columns."""
    is_unnamed = column.index == 0 and not column.heading and any(other.heading for other in reader.columns)
    return is_unnamed and reader.list_cells(column) == [str(index) for index in range(len(reader.rows))]


def _find_state_column(reader: ColumnReader) -> Column | None:
    if "state" in reader.mapping.columns:
        return reader.get_mapped("state")
    named = [column for column in reader.list_free() if re.search(_PATTERNS["state"], column.name)]
    named += [column for column in reader.list_free() if _is_down_flag(reader, column)]
    return max(named, key=lambda column: _has_states(reader, column), default=None)


def _read_states(reader: ColumnReader, column: Column) -> list[bool | None]:
    """Return whether the machine is available in each row, or None for a missing value."""
    reader.use("state", column)
    for row, cell in zip(reader.rows, reader.list_cells(column), strict=True):
        if cell.casefold() not in _STATES and cell.casefold() not in MISSING:
            reader.report(row.line, format_expected("a state such as up, down, 1 or 0", cell))
    states = [_STATES.get(cell.casefold()) for cell in reader.list_cells(column)]
    if not _is_down_flag(reader, column):
        return states
    reader.notes.append(f"machines are down where {format_column(column)} is 1 or true")
    return [None if state is None else not state for state in states]


def _read_samples(reader: ColumnReader, times: list[Decimal]) -> _Events:
    """Read a table with one state per row, or with one column of states per machine."""
    host, state = _find_column(reader, "host"), _find_state_column(reader)
    columns = [item for item in reader.list_free() if _has_states(reader, item) and not _is_row_index(reader, item)]
    if state is None and host is not None and host not in columns and len(columns) == 1:
        state = columns[0]
    if state is not None:
        series = [(_read_names(reader, None if host == state else host), state)]
    elif columns and (host is None or host in columns):
        series = [([column.heading or str(column.index + 1)] * len(times), column) for column in columns]
    else:
        hint = f"use a header such as {HEADER}, or add e.g. {reader.mapping.suggest(columns={'state': 3})}"
        raise reader.error(f"no column of states such as up and down ({reader.format_header()}); {hint}.")
    events: _Events = defaultdict(list)
    num_notes = len(reader.notes)
    for names, column in series:
        for name, time, is_up in zip(names, times, _read_states(reader, column), strict=True):
            events[name] += [] if is_up is None else [(time, is_up)]
    if len(series) > 1:
        reader.notes[num_notes:] = ["state: one column per machine"]
    first = min(times)
    if (len(events) > 1 or "" in events) and all(
        min(history, default=(first,))[0] == first for history in events.values()
    ):
        for history in events.values():  # the recording starts here, so these are not arrivals
            history += [(_BEFORE_START, True)] if (first, True) in history else []
    return events


def _read_intervals(
    reader: ColumnReader, starts: list[Decimal], ends: list[Decimal | None], start: Column, intervals: str | None
) -> _Events:
    """Read a table with one interval per row. Between its intervals, a machine is in the opposite state."""
    names = _read_names(reader, _find_column(reader, "host"))
    if intervals is None and (column := _find_state_column(reader)):
        states = _read_states(reader, column)
    elif intervals or _OUTAGE_HEADING.search(start.name):
        states = [intervals == "up"] * len(starts)
        reader.notes.append(f"machines are {intervals or 'down'} during the intervals")
    else:
        down, up = (reader.mapping.suggest(intervals=state) for state in ("down", "up"))
        raise reader.error(f"ambiguous intervals; add {down} if they are outages, or {up} if they are sessions.")
    last = max(time for time in (*starts, *ends) if time is not None)
    events: _Events = defaultdict(list)
    for row, name, begin, end, is_up in sorted(
        zip(reader.rows, names, starts, ends, states, strict=True), key=itemgetter(2)
    ):
        if is_up is None or (end is not None and end < begin):
            reader.report(row.line, "missing state." if is_up is None else "the interval ends before it starts.")
            continue
        history, limit = events[name], Decimal("Infinity") if end is None or (is_up and end == last) else end
        if history and history[-1][0] >= begin:  # this interval touches or overlaps the previous one
            previous_end, state_after = history.pop()
            limit = max(limit, previous_end) if state_after != is_up else limit
        history += [(begin, is_up), (limit, not is_up)]
    return {name: events[name] for name in dict.fromkeys(names)}


def _find_outages(events: list[tuple[Decimal, bool]], origin: Decimal) -> Outages:
    """Return a machine's outages. Before its first entry, it is in the opposite state."""
    states = dict(sorted(events, key=itemgetter(0)))  # the last of several entries at one time applies
    outages, since = [], 0.0 if next(iter(states.values()), False) else None
    for time, is_up in states.items():
        seconds = float(time - origin)
        if is_up and since is not None:
            outages.append((since, seconds))
        since = None if is_up else seconds if since is None else since
    outages += [] if since is None else [(since, math.inf)]
    return tuple((start, end) for start, end in outages if start < end)
