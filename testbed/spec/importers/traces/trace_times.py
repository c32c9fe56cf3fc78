"""The time axis of a trace: elapsed times, Unix timestamps, dates, interval lengths or a fixed interval."""

import math
import re
from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import accumulate, pairwise
from statistics import median

from testbed.spec.importers.tabular.columns import ColumnReader, format_column
from testbed.spec.importers.tabular.csv_header import parse_heading
from testbed.spec.importers.tabular.headings import Column
from testbed.spec.importers.tabular.timestamps import (
    DATE_ORDERS,
    AmbiguousDateError,
    is_clock_time,
    is_date_format,
    is_timestamp,
    parse_timestamps,
)
from testbed.spec.parsing.diagnostics import format_expected, quote
from testbed.spec.parsing.mapping import COLUMN, TIME, UNIT
from testbed.spec.parsing.units import DURATION

_TIME_NAME = re.compile(r"time|\b(?:t|ts|date|epoch|unix|elapsed|offset|start|utc)\b")
_LENGTH_NAME = re.compile(r"\b(?:duration|interval|length)\b")
_UNIX_RANGES = {"s": (1e9, 4e9), "ms": (1e12, 4e12), "us": (1e15, 4e15), "ns": (1e18, 4e18)}
"""Range of the Unix timestamps of this century in each unit."""
TIME_UNITS = DURATION.units | {"days": Decimal(86_400)}
"""Seconds per unit of a time column. Spreadsheets store dates as days."""
_SERIAL_DATES = (36_526, 73_051)
"""Range of this century in a spreadsheet's days."""
_DATE_NAME = re.compile(r"date|\bday\b|stamp")
_COMPACT_DATES = {8: "%Y%m%d", 12: "%Y%m%d%H%M", 14: "%Y%m%d%H%M%S"}
"""Format of a date without separators, by its number of digits."""
_TIME_EXAMPLES = 'Write times as in 12.5, "90 s" or "2025-03-01 10:00:00", or give a strptime format under "units".'
_STEP_RANGE = (1e-3, 60)
"""Range of the typical difference between times without a unit for which seconds are assumed."""


def find_time_column(reader: ColumnReader) -> Column | None:
    """Return the column of the start times, preferring one that has a unit and increases."""
    if "time" in reader.mapping.columns:
        return reader.get_mapped("time")
    free = [column for column in reader.list_free() if not column.quantity and reader.rows]
    durations = [column for column in free if column.unit in DURATION.units]
    dates = [column for column in free if is_timestamp(reader.rows[0].cells[column.index])]
    dates.sort(key=lambda column: -len(set(reader.list_cells(column))))
    named = [column for column in free if _TIME_NAME.search(column.name) and reader.sample(column)]
    increasing = [column for column in (*durations, *named) if _is_increasing(reader, column)]
    others = [column for column in (*durations, *named) if not _LENGTH_NAME.search(column.name)]
    return next(iter([c for c in increasing if c in durations] + dates + increasing + others), None)


def suggest_times(reader: ColumnReader, candidates: Sequence[Column]) -> str:
    """Format the keys that give times to a table without a recognised time column."""
    interval = f"{reader.mapping.suggest(interval=TIME)} if the rows are evenly spaced"
    if not any(map(reader.is_sorted, candidates)):
        return interval
    return f"{reader.mapping.suggest(columns={'time': COLUMN})}, or {interval}"


def find_length_column(reader: ColumnReader) -> Column | None:
    """Return the column of the interval lengths."""
    if "duration" in reader.mapping.columns:
        return reader.get_mapped("duration")
    return next((c for c in reader.list_numeric() if _LENGTH_NAME.search(c.name) and c.unit in DURATION.units), None)


def accumulate_lengths(reader: ColumnReader, lengths: list[float | None]) -> list[Decimal]:
    """Return the start time of each row, and the end of the last."""
    for row, length in zip(reader.rows, lengths, strict=True):
        if length is None:
            reader.report(row.line, "missing duration.")
    return list(accumulate((Decimal(repr(length or 0.0)) for length in lengths), initial=Decimal(0)))


def read_times(reader: ColumnReader, column: Column, label: str = "time") -> tuple[list[Decimal], bool]:
    """Return each row's time in seconds, and whether the times are absolute. Invalid cells are reported to `reader`."""
    cells, unit = reader.list_cells(column), reader.mapping.units.get("time", "")
    unit = unit or ("" if column.unit else _find_compact_format(cells))
    if is_date_format(unit) or (cells and is_timestamp(cells[0])):
        reader.units["time"] = unit
        return _read_dates(reader, column, unit if is_date_format(unit) else "", label), True
    unix_unit = find_unix_unit(reader, column)
    stated = unit or (column.unit if column.unit in DURATION.units else "")
    stated = stated or ("days" if re.search(r"\bdays\b", column.name) else "")
    if not unit and stated in ("s", "ms") and unix_unit and DURATION.units[unix_unit] != DURATION.units[stated]:
        hint = ", or else ".join(reader.mapping.suggest(units={"time": name}) for name in (unix_unit, stated))
        raise reader.error(f"{cells[0]} looks like a Unix timestamp in {unix_unit}, not in {stated}; add {hint}.")
    own = next((cell_unit for _, cell_unit in reader.sample(column) if cell_unit in DURATION.units), "")
    reader.units["time"] = unit = (
        stated or own or unix_unit or reader.table.time_unit or _assume_seconds(reader, column)
    )
    reader.use(label, column, f" in {unit}{'' if stated or own else ' (Unix time)' if unix_unit else ' (assumed)'}")
    other_part = _find_date_part(reader, column) if unit == "days" and label == "time" else None
    if other_part:
        reader.use(label, other_part, " in days, added to it")
    times = []
    for index, row in enumerate(reader.rows, 1):
        try:
            times.append(
                sum((_parse_time(reader, row.cells[c.index], unit) for c in (column, other_part) if c), Decimal(0))
            )
        except ValueError as error:
            reader.report(row.line, ("" if row.line else f"record {index}: ") + f"{error} {_TIME_EXAMPLES}")
    return times, bool(unix_unit) or (unit == "days" and _has_serial_dates(reader, other_part, column))


def _parse_time(reader: ColumnReader, cell: str, unit: str) -> Decimal:
    number, unit = reader.table.split_unit(cell, unit)
    if unit not in TIME_UNITS or not math.isfinite(number):
        raise ValueError(format_expected("a time", cell))
    return Decimal(f"{number * TIME_UNITS[unit]:.3f}") if unit == "days" else number * TIME_UNITS[unit]


def _find_compact_format(cells: Sequence[str]) -> str:
    """Return the format of dates such as 20250301100000, or an empty string."""
    pattern = _COMPACT_DATES.get(len(cells[0]), "") if cells and re.fullmatch(r"20[0-3]\d+", cells[0]) else ""
    return pattern if pattern and None not in parse_timestamps(cells, pattern) else ""


def _has_serial_dates(reader: ColumnReader, *columns: Column | None) -> bool:
    """Return whether all numbers of one of `columns` are in the range of a spreadsheet's dates."""
    samples = (reader.sample(column) for column in columns if column)
    return any(sample and all(_SERIAL_DATES[0] < n < _SERIAL_DATES[1] for n, _ in sample) for sample in samples)


def _find_date_part(reader: ColumnReader, column: Column) -> Column | None:
    """Return the other column if a spreadsheet has the date in one, and the time as a fraction of a day in another."""
    for other in reader.list_numeric():
        for date, time in ((column, other), (other, column)):
            is_named = "date" in date.name and time.name == "time"
            if is_named and _has_serial_dates(reader, date) and all(0 <= n < 1 for n, _ in reader.sample(time)):
                return other
    return None


def find_unix_unit(reader: ColumnReader, column: Column) -> str:
    """Return the unit in which a column starts with a Unix timestamp of this century, or an empty string."""
    first = next((number for number, _ in reader.sample(column)), 0)
    return next((unit for unit, (low, high) in _UNIX_RANGES.items() if low < first < high), "")


def _is_increasing(reader: ColumnReader, column: Column) -> bool:
    if _LENGTH_NAME.search(column.name):
        return all(a < b for (a, _), (b, _) in pairwise(reader.sample(column)))
    return reader.is_sorted(column)


def _assume_seconds(reader: ColumnReader, column: Column) -> str:
    """Return "s" for a column without a unit, unless its heading or its numbers suggest another one."""
    numbers = [number for number, _ in reader.sample(column)]
    step = median([float(abs(b - a)) for a, b in pairwise(numbers) if a != b] or [1.0])
    if _has_serial_dates(reader, column, other_part := _find_date_part(reader, column)):
        days, seconds = (reader.mapping.suggest(units={"time": unit}) for unit in ("days", "s"))
        if other_part or step < 0.05 or _DATE_NAME.search(column.name) or _are_rounded_seconds(numbers):
            problem = f"{format_column(column)} looks like a spreadsheet's dates"
            raise reader.error(f"{problem}; add {days}, or else {seconds}.")
        reader.notes.append(f"if {format_column(column)} contains a spreadsheet's dates, add {days}")
    names_other_unit = column.heading.endswith((")", "]")) and parse_heading(column.heading).unit
    if len(set(numbers)) > 1 and (names_other_unit or not _STEP_RANGE[0] <= step <= _STEP_RANGE[1]):
        problem = f"no unit for the times in {format_column(column)}, which are {step:g} apart"
        raise reader.error(f"{problem}; add {reader.mapping.suggest(units={'time': UNIT})}.")
    return "s"


def _are_rounded_seconds(days: Sequence[Decimal]) -> bool:
    """Return whether numbers have many decimals, and are whole seconds if they are taken as days."""
    decimals = max(-int(number.as_tuple().exponent) for number in days)
    seconds = [float(number * TIME_UNITS["days"]) for number in days]
    return decimals > 3 and all(abs(time - round(time)) < max(1e-3, 86_400 / 10**decimals) for time in seconds)


def _read_dates(reader: ColumnReader, column: Column, pattern: str, label: str) -> list[Decimal]:
    """Parse dates or times of day. The date may be in a separate column."""
    cells = reader.list_cells(column)
    reader.use(label, column)
    if is_clock_time(cells[0]):
        with suppress(StopIteration):
            first = reader.rows[0].cells
            dates = next(c for c in reader.list_free() if is_timestamp(first[c.index]) and ":" not in first[c.index])
            cells = [f"{date} {time}" for date, time in zip(reader.list_cells(dates), cells, strict=True)]
            reader.use("date", dates)
    try:
        times = parse_timestamps(cells, pattern)
    except AmbiguousDateError:
        day, month = (reader.mapping.suggest(units={"time": order}) for order in DATE_ORDERS)
        problem = f"ambiguous dates such as {quote(cells[0])}"
        raise reader.error(f"{problem}; add {day} or {month}, whichever the file uses.") from None
    for index, (row, cell, time) in enumerate(zip(reader.rows, cells, times, strict=True), 1):
        if time is None:
            expected = f"a time in the format {pattern}" if "%" in pattern else 'a time such as "2025-03-01 10:00:00"'
            reader.report(row.line, ("" if row.line else f"record {index}: ") + format_expected(expected, cell))
    return [time for time in times if time is not None]
