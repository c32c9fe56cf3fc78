"""Selection and conversion of the columns of a measurement table, with a record of every decision.

Traces, matrices and graphs share this reader. It applies the user's `ColumnMapping`, detects the other columns from
their headings, and suggests the mapping to add if it cannot.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from itertools import islice
from statistics import median

from testbed.listing import format_count, format_names
from testbed.spec.importers.tabular.csv_header import parse_heading
from testbed.spec.importers.tabular.csv_table import Row, Table, is_measurement
from testbed.spec.importers.tabular.headings import DELAYS, LATENCY, RATES, Column
from testbed.spec.importers.tabular.rate_units import infer_rate_unit
from testbed.spec.importers.tabular.timestamps import is_timestamp
from testbed.spec.importers.tabular.unit_columns import find_unit_columns
from testbed.spec.parsing.diagnostics import SpecError, format_unknown, quote
from testbed.spec.parsing.encoding import file_error, raise_line_errors
from testbed.spec.parsing.locale_numbers import is_number
from testbed.spec.parsing.mapping import COLUMN, UNIT, ColumnMapping
from testbed.spec.parsing.units import DURATION, PERCENTAGE, RATE, SIZE, format_quantity, parse_quantity

MISSING = {
    "", "-", "--", "\N{EN DASH}", "\N{EM DASH}", "*", "?", "-1", "-1.0",
    "na", "n/a", "nan", "null", "none", "inf", "timeout",
}  # fmt: skip
"""Lower-case cells that stand for a missing measurement."""
EXAMPLE_UNITS = {
    **dict.fromkeys(RATES, "Mbit/s"), **dict.fromkeys((*DELAYS, "jitter"), "ms"),
    "time": "s", "duration": "s", "bytes": "B", "loss": "percent", "distance": "km",
}  # fmt: skip
"""A valid unit of each quantity that has one."""
_KILOMETRES = {"km": 1.0, "m": 1e-3, "mi": 1.609344}
_LABELS = {"rtt": "RTT", "delay": "one-way delay", "up": "bandwidth up", "down": "bandwidth down"}
_TIME_NAMES = ("t", "time", "timestamp", "elapsed", "duration", "interval")
_SAMPLE_SIZE = 1000
"""Number of values used to infer a unit."""

type Selection = dict[str, Column]
"""Columns by quantity."""
type Values = list[float | None]
"""A column in base units. None is a missing measurement."""
type UnitGuesser = Callable[[str, Column, Sequence[float]], str]
"""Function from a quantity, its column and a sample of its numbers to the likely unit, or to an empty string."""


def convert(quantity: str, number: Decimal, unit: str) -> float:
    """Convert a number to bit/s, seconds, bytes, kilometres or a probability, according to `quantity`.

    Raises:
        ValueError: If the unit does not suit the quantity or the number is out of range.
    """
    if quantity == "distance":
        if unit not in _KILOMETRES or number < 0:
            raise ValueError(f"expected a distance in {', '.join(_KILOMETRES)}, got {quote(f'{number} {unit}')}.")
        return float(number) * _KILOMETRES[unit]
    if quantity == "loss":
        return parse_quantity(f"{100 * number} %" if unit == "fraction" else f"{number} {unit}", PERCENTAGE)
    if quantity == "bytes":
        return float(number) * parse_quantity(f"8 {unit}", SIZE) / 8
    if quantity == "duration" and unit == "days":
        number, unit = 24 * number, "h"
    kind = RATE if quantity in RATES else DURATION
    return parse_quantity(f"{number} {unit}", kind) if number else 0.0


def guess_unit(quantity: str, column: Column, numbers: Sequence[float]) -> str:
    """Return the unit of a column without one, if convention and the magnitude leave little doubt."""
    positive = [number for number in numbers if number > 0]
    if quantity in (*DELAYS, "jitter"):
        return "ms" if positive and 1 <= median(positive) <= 2000 else ""
    if quantity == "loss":
        return "" if positive else "%"
    return "B" if quantity == "bytes" else ""


def has_header(table: Table) -> bool:
    """Return whether the first row of a table names its columns."""
    cells = table.rows[0].cells
    columns = [Column(0, cell) for cell in cells if not cell[:1].isdigit()]
    is_data = any(is_measurement(cell) or is_timestamp(cell) for cell in cells)
    return not is_data or any(column.quantity and column.unit for column in columns)


def is_summary(label: str) -> bool:
    """Return whether a label marks a row or column that a spreadsheet computes from the others."""
    return label.casefold().rstrip(":") in ("total", "grand total", "sum", "average", "avg", "mean", "median")


def format_column(column: Column) -> str:
    """Format a column for a message, by heading or else by position."""
    return quote(column.heading) if column.heading else f"column {column.index + 1}"


class ColumnReader:
    """Reader of one table. `notes` collects the description of how it was read."""

    def __init__(
        self, table: Table, mapping: ColumnMapping, guess: UnitGuesser = guess_unit, quantities: Collection[str] = (),
        header: bool | None = None,
    ) -> None:  # fmt: skip
        """Create a reader. If `quantities` is given, the rest of the mapping is meant for another table.

        `header` is whether the first row names the columns, which is detected by default.
        """
        self.mapping, self._guess = mapping, guess
        self._quantities = set(quantities) or {*mapping.columns, *mapping.units}
        self.has_header = has_header(table) if header is None else header
        self.header = table.rows[0]
        self.table = table
        headings = self.header.cells if self.has_header else [""] * len(self.header.cells)
        self.columns = [Column(index, heading) for index, heading in enumerate(headings)]
        self.notes = list(table.notes)
        if table.titles:
            self.notes.append(f"skipped {format_count(len(table.titles), 'title row')}")
        self.units: dict[str, str] = {}
        """Unit of each selected quantity; empty if the cells have their own."""
        self._evidence: dict[str, str] = {}
        self._used: set[int] = set()
        self._filtered: set[int] = set()
        self._errors: list[tuple[int, str]] = []
        self.rows = self._filter_rows(table.body if self.has_header else table.rows)
        measurements = self._identify_measurements()
        self._attach_units(measurements)
        if set(measurements.values()) - {"time"}:
            self.table = replace(table, measured=tuple(column.index for column in measurements))

    def error(self, message: str) -> SpecError:
        """Build an error about the header."""
        return file_error(self.table.path, self.header.line or None, message)

    def format_header(self) -> str:
        """Describe the available columns for an error message."""
        if not self.has_header:
            return f"the file has no header, so its columns are {format_names(str(c.reference) for c in self.columns)}"
        return f"the columns are {format_names(map(format_column, self.columns))}"

    def get_mapped(self, quantity: str) -> Column | None:
        """Return the column that the user assigned to `quantity`, if any."""
        reference = self.mapping.columns.get(quantity, False)
        return None if reference is False else self._find(reference)

    def list_free(self) -> list[Column]:
        """Return the columns that are neither in use nor assigned by the user."""
        taken = self._used | {column.index for name in self._quantities if (column := self.get_mapped(name))}
        return [column for column in self.columns if column.index not in taken]

    def list_numeric(self) -> list[Column]:
        """Return the free columns that contain numbers."""
        return [column for column in self.list_free() if any(self.sample(column))]

    def list_cells(self, column: Column) -> list[str]:
        """Return the cells of a column."""
        return [row.cells[column.index] for row in self.rows]

    def sample(self, column: Column) -> list[tuple[Decimal, str]]:
        """Return the first numbers of a column, each with the unit in its cell."""

        def parse(cells: Iterable[str]) -> Iterator[tuple[Decimal, str]]:
            for cell in cells:
                try:
                    yield self.table.split_unit(cell, "")
                except ValueError:
                    continue

        cells = (cell for row in self.rows if (cell := row.cells[column.index]).casefold() not in MISSING)
        return list(parse(islice(cells, _SAMPLE_SIZE)))

    def is_sorted(self, column: Column) -> bool:
        """Return whether the first numbers of a column increase, allowing for repetitions."""
        numbers = [number for number, _ in self.sample(column)]
        return len(set(numbers)) > 1 and numbers == sorted(numbers)

    def use(self, quantity: str, column: Column, detail: str = "") -> None:
        """Record that a column is read by the caller."""
        self._used.add(column.index)
        self.notes.append(f"{quantity}: {format_column(column)}{detail}")

    def select_rates(self) -> Selection:
        """Select the bandwidth columns. Columns for both directions take precedence over a general one."""
        if mapped := self._select_mapped(RATES):
            return mapped
        candidates = [column for name in RATES for column in self._list_candidates(name)]
        if any(column.unit for column in candidates):
            candidates = [c for c in candidates if c.unit or c.quantity in self.mapping.units]
        if {"up", "down"} <= {column.quantity for column in candidates}:
            candidates = [column for column in candidates if column.quantity != "bandwidth"]
        choices = {name: self._choose(name, [c for c in candidates if c.quantity == name]) for name in RATES}
        return {name: column for name, column in choices.items() if column}

    def select_delay(self, latency: str = "", optional: bool = False) -> Selection:
        """Select the column of the RTT or the one-way delay.

        Args:
            latency: Meaning of a column that is only called latency. By default, the user has to state it.
            optional: Whether to ignore, rather than reject, ambiguous columns without a unit.
        """
        if mapped := self._select_mapped(DELAYS):
            return mapped
        if any(name in self.mapping.columns for name in DELAYS):
            return {}
        stated = [name for name in DELAYS if name in self.mapping.units]
        for name in sorted(DELAYS, key=lambda name: name not in stated):
            if column := self._choose(name, self._list_candidates(name), optional):
                return {(stated or [name])[0]: column}
        candidates = self._list_candidates(LATENCY) or self._list_ping_statistics()
        if not candidates:
            return {}
        if name := next(iter(stated), latency or ("" if candidates[0].quantity else "rtt")):
            return {name: column} if (column := self._choose(name, candidates, optional)) else {}
        column = min(candidates, key=lambda column: column.rank)
        problem = self.format_ambiguous_delay(column)
        if not optional or column.unit:
            raise self.error(f"{problem}.")
        self.notes.append(f"ignored {problem}")
        return {}

    def format_ambiguous_delay(self, column: Column) -> str:
        """Ask whether a column is the RTT or the one-way delay."""
        rtt, delay = (self.suggest_column(name, column) for name in DELAYS)
        return (
            f"ambiguous delay column {format_column(column)}; add {rtt} if it is the round trip, or {delay} if one-way"
        )

    def suggest_column(self, quantity: str, column: Column) -> str:
        """Format the keys that assign a column, with a placeholder for its unit if that is unknown."""
        units = {quantity: UNIT} if self._find_unit(quantity, column)[0] is None else {}
        return self.mapping.suggest(columns={quantity: column.reference}, units=units)

    def select(self, quantity: str) -> Selection:
        """Select the column of an optional quantity."""
        column = self.get_mapped(quantity) or self._choose(quantity, self._list_candidates(quantity), optional=True)
        return {quantity: column} if column else {}

    def resolve_units(self, selection: Selection, optional: Iterable[str] = ()) -> Selection:
        """Determine the unit of each column, and return the selection without optional columns of unknown unit.

        Raises:
            SpecError: If the unit of another column is unknown.
        """
        unknown = {}
        for quantity, column in selection.items():
            unit, self._evidence[quantity] = self._find_unit(quantity, column)
            if unit is None:
                unknown[quantity] = column
            else:
                self.units[quantity] = unit
        ignored = [name for name in optional if name in unknown and name not in self.mapping.columns]
        if required := {name: column for name, column in unknown.items() if name not in ignored}:
            raise self.error(f"{self._format_unknown_units(required)}.")
        self.notes += [f"ignored {name}: {self._format_unknown_units({name: unknown[name]})}" for name in ignored]
        return {name: column for name, column in selection.items() if name not in unknown}

    def read(self, quantity: str, column: Column, label: Callable[[Row], str] = lambda row: "") -> Values:
        """Convert a column whose unit is resolved. Invalid cells are reported by `raise_errors`.

        Args:
            quantity: Quantity that the column contains.
            column: Column to convert.
            label: Function that returns the prefix of an error message for a row.
        """
        unit, cache = self.units[quantity], dict[str, float | None]()
        values: Values = []
        for row in self.rows:
            cell = row.cells[column.index]
            if cell not in cache:
                try:
                    is_missing = cell.casefold() in MISSING
                    cache[cell] = None if is_missing else convert(quantity, *self.table.split_unit(cell, unit))
                except ValueError as error:
                    self.report(
                        row.line, (label(row) or ("" if row.line else f"{format_column(column)}: ")) + str(error)
                    )
            values.append(cache.get(cell))
        self._used.add(column.index)
        evidence = f" ({self._evidence[quantity]})" if self._evidence.get(quantity) else ""
        source = f" in {unit}{evidence}" if unit else ""
        self.notes.append(
            f"{_LABELS.get(quantity, quantity)}: {format_column(column)}{source}{_summarise(quantity, values)}"
        )
        return values

    def report(self, line: int, message: str) -> None:
        """Record an error in a row."""
        self._errors.append((line, message))

    def raise_errors(self) -> None:
        """Raise `SpecError` if any errors were recorded."""
        raise_line_errors(self.table.path, self._errors)

    def describe(self, noun: str = "columns", hidden: Iterable[str] = ()) -> list[str]:
        """Return the notes, followed by the unused columns other than `hidden` and the unused entries of `units`."""
        used = self._used | self._filtered
        unused = [c for c in self.columns if c.index not in used and c.heading.casefold() not in hidden]
        names = [format_column(column) for column in unused if any(self.list_cells(column))]
        notes = [*self.notes, *([f"ignored {noun}: {format_names(names)}"] if names else [])]
        for name in sorted(self._quantities & self.mapping.units.keys() - self.units.keys()):
            notes.append(f'ignored the unit of {name}, which has no column; assign one under "columns"')
        return notes

    def _find(self, reference: str | int) -> Column:
        """Return the column with a heading, a heading without its unit, or a 1-based position."""
        text = str(reference)
        for key in (lambda heading: heading, str.casefold, lambda heading: parse_heading(heading).name or heading):
            if matches := [column for column in self.columns if key(column.heading) == key(text)]:
                return matches[0]
        if text.isdecimal() and 1 <= int(text) <= len(self.columns):
            return self.columns[int(text) - 1]
        if text == COLUMN:
            raise self.error(
                f"{COLUMN} is a placeholder; replace it with a heading or a position ({self.format_header()})."
            )
        if text.isdecimal() or not self.has_header:
            raise self.error(f"no column {quote(reference)}; use a position from 1 to {len(self.columns)}.")
        raise self.error(format_unknown(text, "a column", filter(None, self.header.cells)))

    def _filter_rows(self, rows: Sequence[Row]) -> Sequence[Row]:
        """Drop annotations and the rows that `where` excludes."""
        if skipped := {row.line for row in rows if self._is_annotation(row)}:
            lines = format_names(map(str, sorted(skipped)))
            self.notes.append(f"skipped text or totals on line{'s' if len(skipped) > 1 else ''} {lines}")
            rows = [row for row in rows if row.line not in skipped]
        for reference, value in self.mapping.where.items():
            column, total = self._find(reference), len(rows)
            choices = {row.cells[column.index] for row in rows}
            rows = [row for row in rows if row.cells[column.index].casefold() == value.casefold()]
            if not rows:
                raise self.error(format_unknown(value, f"a value of {format_column(column)}", choices))
            self._filtered.add(column.index)
            self.notes.append(f"kept {len(rows):,} of {total:,} rows, where {format_column(column)} is {quote(value)}")
        return rows

    def _attach_units(self, measurements: Mapping[Column, str]) -> None:
        """Append to each number the unit that another column gives for its row."""
        for column, units in find_unit_columns(self.columns, self.rows, measurements).items():
            rows = []
            for row in self.rows:
                cells = list(row.cells)
                number = cells[column.index]
                unit = cells[units.index]
                if is_number(number) and number not in MISSING and unit.casefold() not in MISSING:
                    cells[column.index] = f"{number} {unit}"
                rows.append(Row(row.line, tuple(cells)))
            self.rows = rows
            self.use(f"units of {format_column(column)}", units)

    def _identify_measurements(self) -> dict[Column, str]:
        """Return the quantity of each column of measurements, according to the mapping or else its heading."""
        quantities = {}
        for column in self.columns:
            if column.quantity:
                quantities[column] = column.quantity
            elif column.unit in DURATION.units or column.name in _TIME_NAMES:
                quantities[column] = "time"
        for name in sorted(self._quantities & EXAMPLE_UNITS.keys()):
            with suppress(SpecError):  # reported when the column is selected
                if mapped := self.get_mapped(name):
                    quantities[mapped] = name
        return quantities

    def _is_annotation(self, row: Row) -> bool:
        """Return whether a row is a footnote, a rule, a summary or a repetition of the header."""
        first, *others = row.cells
        if not row.line or not others or first[:1].isdigit():
            return False
        is_rule = not re.search(r"\w", "".join(row.cells))
        is_footnote = not any(others) and not is_measurement(first) and not is_timestamp(first)
        return is_rule or is_footnote or is_summary(first) or (self.has_header and row.cells == self.header.cells)

    def _select_mapped(self, quantities: Iterable[str]) -> Selection:
        return {name: column for name in quantities if (column := self.get_mapped(name))}

    def _list_candidates(self, quantity: str) -> list[Column]:
        if self.mapping.columns.get(quantity) is False:
            return []
        return [c for c in self.list_free() if c.quantity == quantity and (self.sample(c) or self._is_garbled(c))]

    def _is_garbled(self, column: Column) -> bool:
        """Return whether a column has a unit and cells that need an error message."""
        return bool(column.unit) and any(cell.casefold() not in MISSING for cell in self.list_cells(column))

    def _list_ping_statistics(self) -> list[Column]:
        """Return the column "avg" if "min" and "max" accompany it, as in the summary that ping prints."""
        columns = {parse_heading(column.heading).name: column for column in self.list_free()}
        return [columns["avg"]] if {"min", "avg", "max"} <= columns.keys() and not columns["avg"].quantity else []

    def _choose(self, quantity: str, candidates: Sequence[Column], optional: bool = False) -> Column | None:
        """Return the best candidate. A tie is an error, unless the columns are optional and have no unit."""
        best = [column for column in candidates if column.rank == min(other.rank for other in candidates)]
        if len(best) < 2:
            return next(iter(best), None)
        hint = self.mapping.suggest(columns={quantity: COLUMN})
        problem = f"several {quantity} columns: {format_names(map(format_column, best))}; choose one with {hint}"
        if not optional or (best[0].unit and quantity != "loss"):
            raise self.error(f"{problem}.")
        self.notes.append(f"ignored {problem}")
        return None

    def _find_unit(self, quantity: str, column: Column) -> tuple[str | None, str]:
        """Return the unit of a column, and a remark on it. It is empty if the cells have units, or None if unknown."""
        unit = self.mapping.units.get(quantity) or column.unit
        inferred, evidence = infer_rate_unit(self, column) if quantity in RATES and not column.unit else ("", "")
        if unit and inferred and RATE.units.get(unit, RATE.units[inferred]) != RATE.units[inferred]:
            return unit, f"as stated, although the file suggests {inferred}, {evidence}"
        sample = self.sample(column)
        if unit or all(cell_unit or not number for number, cell_unit in sample):
            return unit or ("%" if quantity == "loss" else ""), ""
        if inferred:
            return inferred, evidence
        return self._guess(quantity, column, [float(number) for number, _ in sample]) or None, "assumed"

    def _format_unknown_units(self, columns: Mapping[str, Column]) -> str:
        def describe(column: Column) -> str:
            largest = Decimal(f"{max(number for number, _ in self.sample(column)):.3g}")
            return f"{format_column(column)} (values up to {largest:,f})"

        hint = self.mapping.suggest(units=dict.fromkeys(columns, UNIT))
        return f"no unit for {' and '.join(map(describe, columns.values()))}; add {hint}"


def _summarise(quantity: str, values: Values) -> str:
    """Format the range of a column and its number of missing values, such as ", 20 ms to 45 ms, 3 missing"."""

    def format_value(value: float) -> str:
        value = float(f"{value:.4g}")
        if quantity in ("distance", "loss"):
            return f"{value:g} km" if quantity == "distance" else f"{100 * value:g}%"
        kind = RATE if quantity in RATES else SIZE if quantity == "bytes" else DURATION
        return format_quantity(value, kind) if value else "0"

    known = [value for value in values if value is not None]
    bounds = " to ".join(dict.fromkeys(map(format_value, (min(known), max(known))))) if known else "no values"
    return f", {bounds}" + (f", {len(values) - len(known):,} missing" if len(known) < len(values) else "")
