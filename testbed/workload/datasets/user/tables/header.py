"""The header of a table of training data, whose cells may be any text, and the columns below it."""

import io
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain, islice
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv

from testbed.spec.importers.tabular import csv_table
from testbed.spec.importers.tabular.csv_table import Row, split_lines
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.locale_numbers import is_number
from testbed.workload.datasets.base import Array
from testbed.workload.datasets.labels import fold_name

NO_NUMBER = frozenset(
    ("", "?", "-", "--", "\u2013", "\u2014", ".", "na", "n/a", "n.a.", "<na>", "nan", "-nan", "null", "none", "#na")
)
"""Folded cells that stand for a missing number."""
MAX_TITLE_LINES = 50
"""Number of lines in which the header is sought."""
SNIFF_ROWS, SNIFF_BYTES = 1000, 100_000
"""Bounds on the sample that shows the delimiter, and whether the first row is data."""
CHUNK_CELLS = 10_000
"""Number of cells that are held as Python strings, or copied, at a time."""
MAX_ARROW_WIDTH = 500
"""Number of columns up to which Arrow splits the rows. It needs 10 kB for each."""


@dataclass(frozen=True)
class Header:
    """The first row of a table."""

    line: int
    cells: tuple[str, ...]
    separator: str
    is_data: bool = False
    """Whether the row holds data, so that the columns have no names."""

    @property
    def width(self) -> int:
        """Number of cells, without empty ones at the end."""
        return next((index for index in range(len(self.cells), 0, -1) if self.cells[index - 1]), 0)

    @cached_property
    def may_repeat(self) -> bool:
        """Whether an equal row further down is this header again. One value, or a row of numbers, can be data."""
        return not self.is_data and self.width > 1 and not all(map(is_number, self.cells[: self.width]))


def _iter_lines(data: bytes, first: int = 1) -> Iterator[str]:
    """Yield the lines of a file. Those before `first`, and Markdown's code fences, are empty."""
    for number, line in enumerate(io.BytesIO(data), 1):
        yield "" if number < first or line.startswith(b"```") else line.decode().removesuffix("\n")


def find_header(path: Path, data: bytes, separator: str, labels: set[str]) -> Header:
    """Return the row that has the folded names `labels`, unless it holds data. Otherwise, return the first full row.

    Raises:
        SpecError: If the file is empty or malformed.
    """
    size = min(SNIFF_ROWS, max(3, data.count(b"\n", 0, SNIFF_BYTES)))
    lines = list(islice(_iter_lines(data), size + 1)) or [""]
    candidates = _list_candidates(path, lines, separator, has_names=bool(labels))
    if not candidates:
        raise file_error(path, None, "the file is empty; expected a table with a header row.")
    ranked = sorted(candidates, key=lambda row: (-row.width, row.line))
    first = ranked[0]
    named = None
    if not all(map(is_number, labels)):  # a number can occur in any row
        named = next((row for row in ranked if row.width > 1 and labels <= set(map(fold_name, row.cells))), None)
    if named and named != first and named.width == first.width and all(first.cells[: first.width]):
        named = None if any(map(is_number, named.cells)) else named  # a row of data with a rare class
    for row in filter(None, (named, first)):
        below = [below.cells[: row.width] for below in islice(_iter_rows(path, data, row), size)]
        if not _is_data_row(row.cells[: row.width], below, labels):
            return row
    for row in reversed(candidates):  # rows that lack their last value may precede the first full one
        is_alike = (row.separator, len(row.cells)) == (first.separator, len(first.cells))
        if is_alike and row.line < first.line and 2 * sum(map(bool, row.cells)) >= first.width:
            first = row if any(map(is_number, row.cells)) else first
    if labels and first.width > 1 and list(first.cells) == list(map(str, range(len(first.cells)))):
        problem = "the first row may be data, or the column numbers that pandas writes"
        raise file_error(path, first.line, f"{problem}; give the file a header with names.")
    return replace(first, is_data=True)


def _list_candidates(path: Path, lines: list[str], separator: str, *, has_names: bool) -> list[Header]:
    """Split each of the first lines at each delimiter that the file may have."""
    separators = [separator or csv_table.take_declared_delimiter(lines)]
    if not separators[0]:
        separators = [csv_table.sniff_delimiter(lines)]
        is_single_column = not has_names and not separators[0] and "," not in lines[0]  # it may have decimal commas
        separators += [] if is_single_column else [item for item in csv_table.SEPARATORS if item not in separators]
    candidates = []
    for index in islice((index for index, line in enumerate(lines) if line.strip()), MAX_TITLE_LINES):
        line = lines[index].strip(" ").removeprefix("# ")  # as numpy.savetxt writes it
        for delimiter in separators:
            with suppress(SpecError):  # a title may contain a stray quotation mark
                row = next(split_lines(path, [line, *lines[index + 1 :]], delimiter, has_quotes='"' in line))
                candidates.append(Header(index + 1, row.cells, delimiter))
    return [row for row in candidates if row.width]


def _is_data_row(cells: Sequence[str], below: Sequence[Sequence[str]], labels: set[str]) -> bool:
    """Return whether a supposed header resembles the rows below it."""
    if not below:
        return False
    keys = list(map(fold_name, cells))

    def recurs(index: int) -> bool:
        return keys[index] in map(fold_name, {row[index] for row in below})

    def names_numbers(index: int) -> bool:
        is_word = keys[index] not in NO_NUMBER and not is_number(cells[index])
        return is_word and 2 * sum(is_number(row[index]) for row in below) > len(below) and not recurs(index)

    indices = range(len(cells))
    if any(keys[index] in labels and not is_number(cells[index]) and not recurs(index) for index in indices):
        return False
    numeric = [index for index in indices if is_number(cells[index])]
    if not numeric:
        return not any(map(names_numbers, indices)) and 2 * sum(map(recurs, indices)) >= len(cells)
    has_categories = any(recurs(index) for index in set(indices).difference(numeric) if keys[index])
    if all(cells[index].isdecimal() for index in numeric) and not has_categories:
        # Columns may be numbered, as by pandas, or named after years.
        gaps = set(np.diff([int(cells[index]) for index in numeric]))
        is_sequence = gaps == {1} or (len(numeric) > 2 and len(gaps) == 1 and min(gaps) > 0)
        if is_sequence and (len(numeric) > 3 or not all(map(recurs, numeric))):
            return False
        if list(cells) == ["", "0"]:  # a series with its index
            return False
    return sum(map(names_numbers, indices)) < len(numeric)


def _iter_rows(path: Path, data: bytes, header: Header) -> Iterator[Row]:
    """Yield the rows of data with as many cells as the header, without empty rows, repeated headers and comments."""
    width = len(header.cells) if header.is_data else header.width
    rows = split_lines(path, _iter_lines(data, header.line), header.separator, has_quotes=b'"' in data)
    for line, cells in islice(rows, header.line - header.is_data, None):
        if any(cells[width:]):
            problem = f"the row has more fields than the {'row' if header.is_data else 'header'} on line {header.line}"
            fix = f"name every column, and quote cells that contain {header.separator!r}"
            raise file_error(path, line, f"{problem}; {fix}.")
        is_header = cells[:width] == header.cells[:width] and header.may_repeat
        if any(cells) and not is_header and not (len(cells) < width and csv_table.is_comment(cells[0])):
            yield Row(line, (*cells, *[""] * (len(header.cells) - len(cells)))[: len(header.cells)])


def split_columns(path: Path, data: bytes, header: Header) -> tuple[list[Any], Array]:
    """Return an Arrow array of strings for each cell of the header, and the line of each row.

    Raises:
        SpecError: If a row is malformed.
    """
    if (first := next(_iter_rows(path, data, header), None)) is None:
        return [], np.empty(0, np.int64)
    with suppress(pa.ArrowInvalid):  # the rows differ in length
        if result := _split_regular(data, header, first.line):
            return result
    rows, width = _iter_rows(path, data, header), len(header.cells)
    kind = pa.string() if len(data) < 2**31 else pa.large_string()
    chunks, lines = [], []
    while chunk := list(islice(rows, 1 + CHUNK_CELLS // width)):
        chunks.append(pa.array(chain.from_iterable(row.cells for row in chunk), kind))
        lines += [row.line for row in chunk]
    cells = pa.concat_arrays(chunks)
    del chunks
    columns = []
    for group in np.array_split(np.arange(width), min(width, 1 + len(cells) // CHUNK_CELLS)):
        block = cells.take((group[:, np.newaxis] + np.arange(0, len(cells), width)).ravel()).cast(pa.string())
        columns += [block[start : start + len(lines)] for start in range(0, len(block), len(lines))]
    return columns, np.array(lines)


def _split_regular(data: bytes, header: Header, first_line: int) -> tuple[list[Any], Array] | None:
    """Like `split_columns`, if every line is a row and quotation marks only enclose whole cells."""
    if header.separator not in tuple(csv_table.SEPARATORS) or len(header.cells) > MAX_ARROW_WIDTH:
        return None
    stream = io.BytesIO(data)
    above = list(islice(stream, first_line - 1))
    start = stream.tell()
    separator = re.escape(header.separator).encode()
    body = pa.py_buffer(data)[start:]
    if data.find(b'"', start) >= 0 and not _has_plain_quoting(body, header.separator):
        return None
    names = list(map(str, range(len(header.cells))))
    table = pyarrow.csv.read_csv(
        pa.BufferReader(body),
        pyarrow.csv.ReadOptions(column_names=names, use_threads=False),
        pyarrow.csv.ParseOptions(delimiter=header.separator, ignore_empty_lines=False),
        pyarrow.csv.ConvertOptions(column_types=dict.fromkeys(names, pa.string()), check_utf8=False),
    )
    surplus = [] if header.is_data else table.columns[header.width :]
    if any(cell.strip() for column in surplus for cell in column.unique().to_pylist()):
        return None
    is_kept = np.ones(len(table), bool)
    repeated = re.escape(above[header.line - 1].strip(b"\n")) if header.may_repeat else b""
    row, position, end = 0, start, len(data) - data.endswith(b"\n")
    for match in re.compile(rb'\n(?:[ "%s]*|%s)(?=\n|\Z)' % (separator, repeated)).finditer(data, start, end):
        row += data.count(b"\n", position, match.start() + 1)
        position = match.start() + 1
        is_kept[row : row + 1] = False
    return (table if is_kept.all() else table.filter(is_kept)).columns, first_line + np.flatnonzero(is_kept)


def _has_plain_quoting(body: Any, separator: str) -> bool:
    """Return whether quotation marks only enclose whole cells on one line. Arrow would accept an unclosed one."""
    cell = rf'(?:"(?:[^"\n]|"")*"|[^"\n{separator}]*)'
    offsets = pa.py_buffer(np.array([0, len(body)], np.int64))
    text = pa.Array.from_buffers(pa.large_binary(), 1, [None, offsets, body])
    return bool(pc.match_substring_regex(text, rf"^(?:{cell}[\n{separator}])*{cell}$")[0].as_py())
