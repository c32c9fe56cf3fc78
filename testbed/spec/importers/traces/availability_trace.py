"""Importer for availability traces, in one of three layouts.

    time,host,state      time,w1,w2      host,start,end,state
    20,w3,down           0,1,1           w3,20,30,down
    30,w3,up             20,1,0          w4,45,,down

Without a host column, the first and the last layout describe a single machine. Elapsed times are used as they are, and
dates are relative to the earliest one.
"""

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import count, pairwise
from operator import itemgetter
from pathlib import Path

from testbed.listing import MAX_LISTED, format_count
from testbed.spec.importers.tabular.columns import MISSING, ColumnReader, format_column
from testbed.spec.importers.tabular.csv_table import Table
from testbed.spec.importers.tabular.formats import read_measurement_table
from testbed.spec.importers.tabular.headings import Column
from testbed.spec.importers.traces.trace_times import find_time_column, read_times, suggest_times
from testbed.spec.parsing.diagnostics import format_expected
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.mapping import COLUMN, STATE, ColumnMapping
from testbed.spec.parsing.traces import AvailabilityTrace, Outages

HEADER = '"time_s,host,state"'
_UP = "1 1.0 true yes up on online available alive active running add added join joined start started recovered"
_DOWN = (
    "0 0.0 false no down off offline unavailable dead inactive stopped remove removed leave left stop fail failed "
    "failure crash crashed preempted terminated"
)
_FAULT = "(?:fault|failure|outage|downtime|maintenance|incident)"
_STATES = dict.fromkeys(_UP.split(), True) | dict.fromkeys(_DOWN.split(), False)
"""Whether a machine is available, by lower-case cell."""
_EVENTS = {
    rf"{_FAULT}[ _.-]?(?:start|started|begin)|session[ _.-]?(?:end|ended|stop)": False,
    rf"{_FAULT}[ _.-]?(?:end|ended|stop|resolved|cleared)|session[ _.-]?(?:start|started|begin)": True,
}
"""Whether a machine is available after an event such as "fault_start", by pattern."""
_CHANGE = rf"add|added|join|joined|remove|removed|leave|left|fail|crash|{'|'.join(_EVENTS)}"
"""Pattern of the cells that report a change, which cannot repeat as a sample of the state can."""
_MACHINE = r"\b(?:host|hostname|node|worker|client|device|machine|instance|peer|server)\b"
_PATTERNS = {
    "host": rf"{_MACHINE}|\b(?:name|id|guid|vm)\b",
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

type _Events = dict[str, list[tuple[Decimal, bool]]]
"""Times at which each machine was observed, and whether it was available."""


class _StateReader(ColumnReader):
    """Reader that also interprets cells as states, using the user's `states` before the built-in ones."""

    def __init__(self, table: Table, mapping: ColumnMapping, states: Mapping[str, str]) -> None:
        self.states = states
        self._known: dict[str, bool | None] = {**_STATES, **{k.casefold(): v == "up" for k, v in states.items()}}
        # A first row of states is data, unless they are headings such as "up" above Booleans.
        first, last = (row.cells[0].casefold() in _BOOLEANS for row in (table.rows[0], table.rows[-1]))
        is_data = all(self.get_state(cell) is not None for cell in table.rows[0].cells) and first == last
        super().__init__(table, mapping, header=False if is_data else None)

    def get_state(self, cell: str) -> bool | None:
        """Return whether a cell means that the machine is available, or None if it is not a state."""
        if (cell := cell.casefold()) not in self._known:
            self._known[cell] = next((is_up for event, is_up in _EVENTS.items() if re.fullmatch(event, cell)), None)
        return self._known[cell]

    def has_states(self, column: Column) -> bool:
        """Return whether most cells of a column are states, so that the others are errors."""
        cells = [cell for cell in self.list_cells(column) if cell.casefold() not in MISSING]
        return 2 * sum(self.get_state(cell) is not None for cell in cells) > len(cells)


def load_availability(
    path: Path, mapping: ColumnMapping, intervals: str | None = None, *, interval: float | None = None,
    states: Mapping[str, str] | None = None,
) -> AvailabilityTrace:  # fmt: skip
    """Read a trace.

    Args:
        path: The file.
        mapping: The user's assignment of columns and units.
        intervals: "up" or "down": the state during intervals that have no state column.
        interval: Seconds between rows, which replaces the time column.
        states: "up" or "down" for each of the file's own names of states.

    Raises:
        SpecError: If the file is invalid or ambiguous.
    """
    table = read_measurement_table(path, has_columns=bool(mapping.columns))
    if not table.rows:
        raise file_error(path, None, f"file is empty; expected a header such as {HEADER}.")
    reader = _StateReader(table, mapping, states or {})
    if not reader.rows:
        raise reader.error("the file has no rows below its header.")
    ends, is_absolute = None, False
    if interval:
        host, counters = _find_column(reader, "host"), defaultdict[str, Iterator[int]](count)
        names = reader.list_cells(host) if host and not reader.has_states(host) else [""] * len(reader.rows)
        times = [Decimal(repr(interval)) * next(counters[name]) for name in names]
        reader.notes.append(f"the rows are {interval:g} s apart")
    else:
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
    counts = f"{format_count(sum(map(len, machines.values())), 'outage')} of {format_count(len(machines), 'machine')}"
    return AvailabilityTrace(machines, length, (f"{path.name}: {counts} in {length:,.6g} s", *reader.describe()))


def _find_column(reader: ColumnReader, quantity: str) -> Column | None:
    if quantity in reader.mapping.columns:
        return reader.get_mapped(quantity)
    matches = [column for column in reader.list_free() if re.search(_PATTERNS[quantity], column.name)]
    if quantity != "host":
        return next(iter(matches), None)
    names = [column for column in matches if not re.search(_PATTERNS["state"], column.name)]  # not "node_state"
    return min(names, key=lambda column: not re.search(_MACHINE, column.name), default=None)  # not "row_id"


def _find_start_column(reader: _StateReader, end: Column | None) -> Column:
    for column in (_find_column(reader, "time"), find_time_column(reader)):
        if column and column != end and ("time" in reader.mapping.columns or not _is_down_flag(reader, column)):
            return column
    numeric = [column for column in reader.list_numeric() if not reader.has_states(column)]
    has_words = any(not reader.sample(column) and reader.has_states(column) for column in reader.columns)
    if not reader.has_header and has_words and len(numeric) == 1 and reader.is_sorted(numeric[0]):
        return numeric[0]
    hint = f"use a header such as {HEADER}, or add {suggest_times(reader, numeric)}"
    if len(numeric) > 1:
        hint += f". For intervals, add {reader.mapping.suggest(columns=dict.fromkeys(('host', 'time', 'end'), COLUMN))}"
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


def _find_host_column(
    reader: ColumnReader, state: Column | None, conflicts: Callable[[Sequence[str]], bool]
) -> Column | None:
    """Return the column of the machines' names, or None if the file describes one machine.

    Args:
        reader: Reader of the table.
        state: Column of the states, if any.
        conflicts: Function that returns whether the rows of a machine contradict each other, given each row's name.

    Raises:
        SpecError: If the rows may be of several machines, and it is unclear which column names them.
    """
    if (host := _find_column(reader, "host")) or "host" in reader.mapping.columns:
        return None if host == state else host
    free = {column: reader.list_cells(column) for column in reader.list_free() if column != state}
    varying = [
        column for column, cells in free.items()
        if 2 * cells.count("") < len(cells) and len(set(cells) - {""}) > 1 and not _is_row_index(reader, column)
        and all(number == number.to_integral() for number, _ in reader.sample(column))
    ]  # fmt: skip
    if not varying:
        return None
    is_merged = conflicts([""] * len(reader.rows))
    is_evident = is_merged and len(varying) == 1 and not reader.sample(varying[0]) and not conflicts(free[varying[0]])
    if is_evident and not reader.has_header:
        return varying[0]
    hint = reader.mapping.suggest(columns={"host": COLUMN})
    if is_merged or not reader.has_header:
        single = reader.mapping.suggest(columns={"host": False})
        problem = f"the rows may be of several machines, but no column is known to name them ({reader.format_header()})"
        raise reader.error(f"{problem}; add {hint}, or {single} if there is only one.")
    reader.notes.append(f"read all rows as one machine; if a column names several, add {hint}")
    return None


def _is_down_flag(reader: ColumnReader, column: Column) -> bool:
    """Return whether a column has a heading such as "is_down" and only Boolean cells."""
    cells = {cell.casefold() for cell in reader.list_cells(column)}
    return bool(_DOWN_FLAG.fullmatch(column.name)) and cells <= {*_BOOLEANS, *MISSING}


def _is_row_index(reader: ColumnReader, column: Column) -> bool:
    """Return whether a column is the unnamed index that pandas writes before the named columns."""
    is_unnamed = column.index == 0 and not column.heading and any(other.heading for other in reader.columns)
    return is_unnamed and reader.list_cells(column) == [str(index) for index in range(len(reader.rows))]


def _find_state_column(reader: _StateReader) -> Column | None:
    if "state" in reader.mapping.columns:
        return reader.get_mapped("state")
    named = [column for column in reader.list_free() if re.search(_PATTERNS["state"], column.name)]
    named += [column for column in reader.list_free() if _is_down_flag(reader, column)]
    return max(named, key=reader.has_states, default=None)


def _read_states(reader: _StateReader, column: Column) -> list[bool | None]:
    """Return whether the machine is available in each row, or None for a missing value."""
    reader.use("state", column)
    cells = reader.list_cells(column)
    states = [reader.get_state(cell) for cell in cells]
    if unknown := [c for c, state in zip(cells, states, strict=True) if state is None and c.casefold() not in MISSING]:
        # The known names are listed too, because "start" or 1 may have another meaning in this file.
        names = dict.fromkeys(cell for cell in (*unknown, *cells) if cell.casefold() not in MISSING)
        keys = {**dict.fromkeys(list(names)[:MAX_LISTED], STATE), **reader.states}
        problem = format_expected("a state such as up, down, 1 or 0", unknown[0])
        hint = f"Correct it, or add {reader.mapping.suggest(states=keys)}."
        raise file_error(reader.table.path, reader.rows[cells.index(unknown[0])].line or None, f"{problem} {hint}")
    if all(state is None for state in states):
        raise reader.error(f"{format_column(column)} has no states; fill in up or down, or assign another column.")
    if reader.states or not _is_down_flag(reader, column):
        return states
    reader.notes.append(f"machines are down where {format_column(column)} is 1 or true")
    return [None if state is None else not state for state in states]


def _read_samples(reader: _StateReader, times: list[Decimal]) -> _Events:
    """Read a table with one state per row, or with one column of states per machine."""
    host, state = _find_column(reader, "host"), _find_state_column(reader)
    columns = [item for item in reader.list_free() if reader.has_states(item) and not _is_row_index(reader, item)]
    is_repeated, machine = len(set(times)) < len(times), ""
    if state is None and len(columns) == 1 and host != columns[0]:
        state = columns[0]
        machine = "" if state.name == "value" else state.heading  # applies if no column has names
    if state is not None:
        is_event_log = any(re.fullmatch(_CHANGE, cell.casefold()) for cell in set(reader.list_cells(state)))
        cells = reader.list_cells(state)

        def conflicts(names: Sequence[str]) -> bool:
            """Return whether a machine has two rows at one time, or the same change twice in succession."""
            rows = pairwise(sorted(zip(names, times, cells, strict=True)))
            return any(a[0] == b[0] and (a[1] == b[1] or (is_event_log and a[2] == b[2])) for a, b in rows)

        host = _find_host_column(reader, state, conflicts)
        series = [(_read_names(reader, host) if host else [machine] * len(times), state)]
    elif columns and (host is None or host in columns) and (reader.has_header or not is_repeated):
        series = [([column.heading or str(column.index + 1)] * len(times), column) for column in columns]
    else:
        keys = dict.fromkeys(["state"] if host or reader.has_header else ["host", "state"], COLUMN)
        hint = f"use a header such as {HEADER}, or add {reader.mapping.suggest(columns=keys)}"
        if reader.list_numeric() and not columns:
            hint += f". For intervals, add {reader.mapping.suggest(columns={'end': COLUMN})}"
        problem = "cannot tell the states from the names" if columns else "no column of states such as up and down"
        raise reader.error(f"{problem} ({reader.format_header()}); {hint}.")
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
    reader: _StateReader, starts: list[Decimal], ends: list[Decimal | None], start: Column, intervals: str | None
) -> _Events:
    """Read a table with one interval per row. Between its intervals, a machine is in the opposite state."""

    def overlaps(names: Sequence[str]) -> bool:
        rows = pairwise(sorted(zip(names, starts, ends, strict=True), key=itemgetter(0, 1)))
        return any(a[0] == b[0] and (a[2] is None or b[1] < a[2]) for a, b in rows)

    column = _find_state_column(reader) if intervals is None else None
    names = _read_names(reader, _find_host_column(reader, column, overlaps))
    if column:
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
