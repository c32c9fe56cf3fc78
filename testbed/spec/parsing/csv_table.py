"""Read tables from text files, as people, programs and spreadsheets save them: CSV in its many forms.

Cells may be separated by commas, semicolons, tabs or spaces, and may be quoted; numbers may have a decimal comma.
Empty rows and columns, titles above the header and lines that begin with `#` are ignored. But `#N/A` and the like are
spreadsheet errors: a value is missing there, so the file is rejected, as is everything else that could be misread.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from itertools import islice, takewhile
from pathlib import Path
from typing import NamedTuple

from testbed.spec.parsing.csv_header import heading
from testbed.spec.parsing.diagnostics import Fault, SpecError, shown
from testbed.spec.parsing.encoding import read_text, refused
from testbed.spec.parsing.locale_numbers import decimal_separators, is_number, number
from testbed.spec.parsing.unit_aliases import possible_units
from testbed.spec.parsing.units import DURATION, RATE, Quantity, parse

_ERROR = re.compile(
    r"#[^\sa-z]*[!?]|#[^\W\da-z]+/[^\W\da-z]+(?: N/A)?|#n/a|#(?:NV|YOK|HIÁNYZIK|GETTING_DATA|##+)|Err:\d{3}"
)
"""#N/A, #DIV/0!, #NAME? in the languages of Excel, and ###, a number that is too wide for its column."""
_SEPARATORS = "\t;,"
"""In order of precedence, outside quotes: commas also occur in numbers, and semicolons in text."""
_QUOTED = re.compile(r'"[^"]*"')
_EXCELS_HINT = re.compile(r'"?sep=(.)"?[,;\t]*', re.IGNORECASE)
_UNDECODED = re.compile("[\udc80-\udcff\ufffd]")
"""What `read_text` leaves of a letter in an unknown encoding, and what other programs leave."""
_SUSPECT = re.compile(f"{_UNDECODED.pattern}|#|Err:")
"""A text without any of these has no faulty cells."""
_SAMPLE = 1000
"""lines from which the separator is inferred."""
_WITH_UNIT = re.compile(r"(.*[\d.,])\s*([^\W\d_].*|%)")


class Row(NamedTuple):
    """A line that is not empty."""

    line: int
    """From 1."""
    cells: tuple[str, ...]
    """As many as in every other row, some perhaps empty."""


@dataclass(frozen=True)
class Table:
    """The rows of a file; the first one is the header, if there is one."""

    path: Path
    rows: tuple[Row, ...]
    separator: str
    """between cells; empty if there is none."""

    @cached_property
    def body(self) -> tuple[Row, ...]:
        """The rows below the header, as wide as it is; SpecError if one has more cells than the header."""
        if not self.rows:
            return ()
        head, width = self.rows[0], _width(self.rows[:1])
        if wide := [row for row in self.rows if _width([row]) > width]:
            fault = f"has {{}} values for the {width} columns of the header on line {head.line}"
            remedy = "name each column, and write numbers like 1234.5"
            raise SpecError(Fault(str(self.path), r.line, (), f"{fault.format(_width([r]))}; {remedy}.") for r in wide)
        return tuple(Row(row.line, row.cells[:width]) for row in self.rows[1:])

    def number(self, cell: str) -> Decimal:
        """The number in a cell; ValueError says why there is none.

        If the table's other numbers do not tell, the decimal separator is a point where cells are separated by commas
        or not at all.
        """
        separators = self._decimal_separators
        if not separators and self.separator in ("", ",") and "," not in cell:
            separators = {"."}
        return number(cell, separators)

    def with_unit(self, cell: str, unit: str) -> tuple[Decimal, str]:
        """The number in a cell and its unit: that of the column, unless the cell has its own."""
        match = _WITH_UNIT.fullmatch(cell)
        digits, own = (match[1], match[2]) if match and not is_number(cell) else (cell, "")
        return self.number(digits), own or unit

    def quantity(self, cell: str, unit: str, kind: Quantity) -> float:
        """The value of a cell in seconds, bit/s or bytes; `unit` as for `with_unit`."""
        number, unit = self.with_unit(cell, unit)
        if not unit:
            usual = kind.example.split()[1]
            fault = f"{number} has no unit, so it is not a {kind.name}"
            raise ValueError(f'{fault}. Write one into the heading, like "({usual})".')
        return parse(f"{number} {unit}", kind)

    def column(self, kind: Quantity, header: str) -> tuple[int, str]:
        """The index and unit of the one column of this kind; if there is none, SpecError says to write `header`."""
        row = self.rows[0]
        columns = [(place, unit) for place, cell in enumerate(row.cells) if _is_of(kind, unit := heading(cell).unit)]
        if len(columns) > 1:
            names = " and ".join(shown(row.cells[place]) for place, _ in columns)
            raise refused(self.path, row.line, f"names {names}, each a {kind.name}; keep one.")
        if not columns:
            fault = f"{shown(', '.join(filter(None, row.cells)))} is not a header with a {kind.name} and its unit"
            raise refused(self.path, row.line, f"{fault}; start with a header like {header}.")
        return columns[0]

    @cached_property
    def _decimal_separators(self) -> set[str]:
        return decimal_separators(cell for row in self.rows for cell in row.cells)


def read_table(path: Path) -> Table:
    """Read the rows of a file that are not empty; SpecError names the lines that could be misread."""
    text = read_text(path)
    suspect = _SUSPECT.search(text) is not None
    lines = ["" if _is_comment(line) else line for line in text.split("\n")] if suspect else text.split("\n")
    first = next((place for place, line in enumerate(lines) if line.strip()), 0)
    if hint := _EXCELS_HINT.fullmatch(lines[first].strip(" ")):
        lines[first], separator = "", hint[1]
    else:
        separator = _separator([line.strip(" ") for line in islice(filter(str.strip, lines), _SAMPLE)])
    split = _split_quoted(path, lines, separator) if '"' in text else _split(lines, separator)
    rows = [row for row in split if any(row.cells)]
    if suspect:
        rows = [row for row in rows if not _is_comment(row.cells[0])]
        _refuse_faults(path, rows)
    rows = rows[_count_title_rows(rows) :]
    width = _width(rows)
    ragged = any(len(row.cells) != width for row in rows)
    even = (Row(line, (*cells, *[""] * width)[:width]) for line, cells in rows) if ragged else rows
    return Table(path, tuple(even), separator)


def _count_title_rows(rows: Sequence[Row]) -> int:
    """Return the number of rows above the header, such as a spreadsheet's title and date.

    The header is the widest row before the first measurement. Among equally wide rows it is the first that names a
    unit. Rows with a measurement are never skipped, and neither is a header that only lacks some columns.
    """
    leading = list(takewhile(lambda row: not any(map(_is_measurement, row.cells)), rows[:_SAMPLE]))
    ranks = [(sum(map(bool, row.cells)), any(map(_names_unit, row.cells))) for row in leading]
    index = ranks.index(max(ranks)) if ranks else 0
    if index and not ranks[index][1] and any(cells > 1 for cells, _ in ranks[:index]):
        return 0
    return index


def _names_unit(cell: str) -> bool:
    return any(_is_of(kind, heading(cell).unit) for kind in (DURATION, RATE))


def _is_measurement(cell: str) -> bool:
    """Return whether a cell is a number, with or without a unit of time or rate."""
    match = _WITH_UNIT.fullmatch(cell)
    return is_number(cell) or bool(match and is_number(match[1]) and _names_unit(match[2]) and " " not in match[2])


def _is_comment(line: str) -> bool:
    """`# measured in May` is a comment, and so is a row of ten `#`; `#N/A,5` is a row with an error."""
    if not line.lstrip().startswith("#"):
        return False
    first, *others = re.split(f"[{_SEPARATORS}]", line.strip())
    if set(first) == {"#"}:  # ### alone may also be a number that is too wide
        return not any(others) and len(first) != 3
    return _ERROR.fullmatch(first.strip()) is None


def _separator(lines: Sequence[str]) -> str:
    """The separator in at least half of the lines, not counting those that may be one number with a comma."""
    unquoted = [_QUOTED.sub("", line) for line in lines if not is_number(line)]
    for separator in _SEPARATORS:
        if unquoted and 2 * sum(separator in line for line in unquoted) >= len(unquoted):
            return separator
    words = {len(line.split()) for line in lines}
    return " " if len(words) == 1 and words != {1} else ""


def _split(lines: Sequence[str], separator: str) -> Iterator[Row]:
    """The cells of every line, if none is quoted."""
    if not separator:
        return (Row(line, (text.strip(),)) for line, text in enumerate(lines, 1))
    if separator == " ":
        return (Row(line, tuple(text.split())) for line, text in enumerate(lines, 1))
    return (Row(line, tuple(map(str.strip, text.split(separator)))) for line, text in enumerate(lines, 1))


def _split_quoted(path: Path, lines: Sequence[str], separator: str) -> Iterator[Row]:
    """The cells of every row, some of them quoted, with the first line of a row that spans several."""
    # without a separator, a character that no line contains
    delimiter = separator if separator.strip(" ") else "\x1f"
    reader = csv.reader((f"{line}\n" for line in lines), delimiter=delimiter, skipinitialspace=True, strict=True)
    line = 1
    try:
        for cells in reader:
            yield Row(line, tuple(" ".join(cell.split()) for cell in cells))
            line = reader.line_num + 1
    except csv.Error:
        fault = 'has an unclosed quotation mark; write "..." around whole cells.'
        raise refused(path, line, fault) from None


def _refuse_faults(path: Path, rows: Sequence[Row]) -> None:
    """SpecError with every cell that makes the file unusable."""
    if faults := [Fault(str(path), row.line, (), what) for row in rows for cell in row.cells if (what := _fault(cell))]:
        raise SpecError(faults)


def _fault(cell: str) -> str:
    if _ERROR.fullmatch(cell):
        return f"has {shown(cell)}, a spreadsheet error; correct its formula, or remove the row."
    if _UNDECODED.search(cell):
        fault = f"has {shown(_UNDECODED.sub('?', cell))}, in an unknown encoding"
        return f'{fault}; save the file as UTF-8 (in Excel: "CSV UTF-8").'
    return ""


def _width(rows: Sequence[Row]) -> int:
    """The number of columns up to the last one that is not empty."""
    return max((place for row in rows for place, cell in enumerate(row.cells, 1) if cell), default=0)


def _is_of(kind: Quantity, unit: str) -> bool:
    """Whether the unit is of that kind, or ambiguous within it, like "KB/s", which `parse` reports."""
    ambiguous = kind is RATE and "/" in unit and possible_units(unit, rate=True)
    return unit in kind.units or bool(ambiguous)
