"""The time axis of a trace: elapsed times, Unix timestamps, dates, interval lengths or a fixed interval."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from decimal import Decimal
from itertools import accumulate, pairwise
from statistics import median

from testbed.spec.importers.columns import ColumnReader, format_column
from testbed.spec.importers.headings import Column
from testbed.spec.parsing.csv_header import parse_heading
from testbed.spec.parsing.diagnostics import format_expected, quote
from testbed.spec.parsing.timestamps import (
    DATE_ORDERS,
    AmbiguousDateError,
    is_clock_time,
    is_date_format,
    is_timestamp,
    parse_timestamps,
)
from testbed.spec.parsing.units import DURATION

_TIME_NAME = re.compile(r"time|\b(?:t|ts|date|epoch|unix|elapsed|offset|start|utc)\b")
_LENGTH_NAME = re.compile(r"\b(?:duration|interval|length)\b")
_UNIX_RANGES = {"s": (1e9, 4e9), "ms": (1e12, 4e12), "us": (1e15, 4e15), "ns": (1e18, 4e18)}
"""Range of the Unix timestamps of this century in each unit."""
TIME_UNITS = DURATION.units | {"days": Decimal(86_400)}
"""Seconds per unit of a time column. Spreadsheets store dates as days."""
_SERIAL_DATES = (36_526, 73_051)
"""Range of this century in a spreadsheet's days."""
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
    if is_date_format(unit) or (cells and is_timestamp(cells[0])):
        reader.units["time"] = unit
        return _read_dates(reader, column, unit if is_date_format(unit) else "", label), True
    unix_unit = find_unix_unit(reader, column)
    stated = unit or (column.unit if column.unit in DURATION.units else "")
    if not unit and stated in ("s", "ms") and unix_unit and DURATION.units[unix_unit] != DURATION.units[stated]:
        hint = " or ".join(reader.mapping.suggest(units={"time": name}) for name in (unix_unit, stated))
        raise reader.error(f"{cells[0]} looks like a Unix timestamp in {unix_unit}, not in {stated}; add {hint}.")
    own = next((cell_unit for _, cell_unit in reader.sample(column) if cell_unit in DURATION.units), "")
    reader.units["time"] = unit = stated or own or unix_unit or _assume_seconds(reader, column)
    reader.use(label, column, f" in {unit}{'' if stated or own else ' (Unix time)' if unix_unit else ' (assumed)'}")
    times = []
    for row, cell in zip(reader.rows, cells, strict=True):
        try:
            number, cell_unit = reader.table.split_unit(cell, unit)
            if cell_unit not in TIME_UNITS or not math.isfinite(number):
                raise ValueError(format_expected("a time", cell))
            times.append(number * TIME_UNITS[cell_unit])
        except ValueError as error:
            reader.report(row.line, str(error))
    return times, bool(unix_unit)


def find_unix_unit(reader: ColumnReader, column: Column) -> str:
    """Return the unit in which a column starts with a Unix timestamp of this century, or an empty string."""
    first = next((number for number, _ in reader.sample(column)), 0)
    return next((unit for unit, (low, high) in _UNIX_RANGES.items() if low < first < high), "")


def _is_increasing(reader: ColumnReader, column: Column) -> bool:
    if _LENGTH_NAME.search(column.name):
        return all(a < b for (a, _), (b, _) in pairwise(reader.sample(column)))
    return reader.is_sorted(column)


def _assume_seconds(reader: ColumnReader, column: Column) -> str:
    steps = [float(abs(b - a)) for (a, _), (b, _) in pairwise(reader.sample(column)) if a != b]
    if steps and _SERIAL_DATES[0] < reader.sample(column)[0][0] < _SERIAL_DATES[1] and median(steps) < 0.05:
        days, seconds = (reader.mapping.suggest(units={"time": unit}) for unit in ("days", "s"))
        raise reader.error(f"{format_column(column)} looks like a spreadsheet's dates; add {days}, or else {seconds}.")
    names_other_unit = column.heading.endswith((")", "]")) and parse_heading(column.heading).unit
    if steps and (names_other_unit or not _STEP_RANGE[0] <= median(steps) <= _STEP_RANGE[1]):
        hint = reader.mapping.suggest(units={"time": "ms"})
        problem = f"no unit for the times in {format_column(column)}, which are {median(steps):g} apart"
        raise reader.error(f"{problem}; state it, e.g. {hint}.")
    return "s"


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
        hints = [reader.mapping.suggest(units={"time": order}) for order in DATE_ORDERS]
        raise reader.error(f"ambiguous dates such as {quote(cells[0])}; add {' or '.join(hints)}.") from None
    for row, cell, time in zip(reader.rows, cells, times, strict=True):
        if time is None:
            expected = f"a time in the format {pattern}" if "%" in pattern else 'a time such as "2025-03-01 10:00:00"'
            reader.report(row.line, format_expected(expected, cell))
    return [time for time in times if time is not None]
