"""The cells of a site's CSV or Parquet file, and their interpretation as numbers, categories or missing values.

Title rows above the header and a final row of totals are skipped.
"""

from __future__ import annotations

import gzip
import os
import re
import unicodedata
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from itertools import chain, islice
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.spec.importers.tabular.csv_table import SPREADSHEET_ERROR, Row, read_records
from testbed.spec.parsing.diagnostics import SpecError, quote
from testbed.spec.parsing.encoding import decode_text
from testbed.spec.parsing.locale_numbers import detect_separators, is_number, parse_number
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.labels import fold_name

NO_NUMBER = frozenset(
    ("", "?", "-", "--", "\u2013", "\u2014", ".", "na", "n/a", "n.a.", "<na>", "nan", "-nan", "null", "none", "#na")
)
"""Folded cells that stand for a missing number."""
NO_NAME = frozenset(("", "?", "n/a", "<na>", "nan", "null"))
"""Folded cells that stand for a missing name. `None` and `NA` are often names."""
_BOOLEANS = {"false": 0.0, "true": 1.0}
_NEGATIVE = re.compile(r"\(\s*([\d.,][^()]*?)\s*\)|([\d.,].*?)\s*-")
"""A negative number as spreadsheets and accounting programs write it: (1.5) or 1.5-."""
_TOTALS = ("total", "totals", "grandtotal", "sum", "summe", "gesamt")
CHUNK_ROWS = 20_000
"""Number of rows that are held as Python strings at a time."""
SNIFF_CELLS = 1000
"""Number of cells of each column from which the decimal separator is detected."""


@dataclass
class Sheet:
    """The cells of one file. The index of `frame` holds their line numbers, or zeros for Parquet."""

    file: str
    frame: pd.DataFrame
    separator: str = ""
    missing_values: Collection[str] = ()
    """Additional folded cells that stand for a missing value."""
    numeric: Collection[str] = ()
    """Columns that may show which decimal separator the file uses."""

    def locate(self, row: int) -> str:
        """Return the position of a zero-based data row, for a message."""
        line = self.frame.index[row]
        return f"{self.file}, line {line}, data row {row + 1}" if line else f"{self.file}, row {row + 1}"

    def get_text(self, name: str) -> pd.Series[str]:
        """Return a column as strings.

        Raises:
            DatasetError: If a cell is not valid text.
        """
        column = self.frame[name].astype("str").fillna("")
        if (is_invalid := column.str.contains("\ufffd", regex=False).to_numpy(bool)).any():
            problem = f'{self.locate(int(is_invalid.argmax()))}: column "{name}" is not UTF-8 text'
            raise DatasetError(f'{problem}; save the file as UTF-8 (Excel: "CSV UTF-8")')
        return column

    def read_names(self, name: str, markers: Collection[str] = NO_NAME) -> Array:
        """Return a column as an array of strings, which are empty for `markers` and other missing values."""
        codes, cells = pd.factorize(self.get_text(name))
        names: Array = np.array(["" if self._is_missing(cell, markers) else cell for cell in cells], object)[codes]
        return names

    def read_numbers(self, name: str) -> tuple[Array, Array]:
        """Return a column as floats, which are NaN if missing or invalid, and the mask of the invalid cells.

        Raises:
            DatasetError: If a number is ambiguous.
        """
        column = self.frame[name]
        if pd.api.types.is_numeric_dtype(column.dtype):
            numbers, is_invalid = column.to_numpy(np.float64, na_value=np.nan, copy=True), np.zeros(len(column), bool)
        else:
            numbers, is_invalid = self._parse_column(name)
        for marker in self.missing_values:
            with suppress(ValueError):
                numbers[numbers == float(marker)] = np.nan
        return numbers, is_invalid

    def has_marked_negatives(self, name: str) -> bool:
        """Return whether a column has a cell such as (1) or 1-."""
        return any(_NEGATIVE.fullmatch(cell.strip()) for cell in self.get_text(name).unique())

    def _parse_column(self, name: str) -> tuple[Array, Array]:
        column = self.get_text(name)
        separators = self._detect_separators(name) or self._file_separators
        if separators == {"."}:
            with suppress(ValueError):
                return np.array(column.astype("float64[pyarrow]"), np.float64), np.zeros(len(column), bool)
        codes, cells = pd.factorize(column)
        numbers, is_invalid = np.full(len(cells), np.nan), np.zeros(len(cells), bool)
        for index, cell in enumerate(cells.tolist()):
            if self._is_missing(cell, NO_NUMBER):
                continue
            try:
                numbers[index] = float(parse_number(_normalise_number(cell), separators))
            except ValueError:
                numbers[index] = _BOOLEANS.get(fold_name(cell), np.nan)
                is_invalid[index] = np.isnan(numbers[index])
                if is_invalid[index] and _is_number(cell):
                    problem = f'{self.locate(int((codes == index).argmax()))}: "{cell}" in column "{name}" is ambiguous'
                    raise DatasetError(f"{problem}; remove the thousands separator, or add a decimal place") from None
        return numbers[codes], is_invalid[codes]

    def _is_missing(self, cell: str, markers: Collection[str]) -> bool:
        key = fold_name(cell)
        return key in markers or key in self.missing_values or SPREADSHEET_ERROR.fullmatch(cell) is not None

    def _detect_separators(self, name: str) -> set[str]:
        column = self.frame[name]
        if not pd.api.types.is_string_dtype(column.dtype):
            return set()
        column = column.astype("str").fillna("")
        cells = (column[column.str.contains(mark, regex=False)].iloc[:SNIFF_CELLS].tolist() for mark in ".,")
        return detect_separators(filter(is_number, map(_normalise_number, chain.from_iterable(cells))))

    @cached_property
    def _file_separators(self) -> set[str]:
        """Decimal separators of the file. Between semicolons, 1.234 may be an integer, so there is no default."""
        return set().union(*map(self._detect_separators, self.numeric)) or (set() if self.separator == ";" else {"."})


def _normalise_number(cell: str) -> str:
    """Return a cell with ASCII digits and, if it is a negative number, a leading minus sign."""
    text = unicodedata.normalize("NFKC", cell).strip().replace("\u2212", "-")
    if match := _NEGATIVE.fullmatch(text):
        return f"-{match[1] or match[2]}"
    return text


def _is_number(cell: str) -> bool:
    return is_number(_normalise_number(cell))


def fold_category(cell: str) -> object:
    """Return a key that is equal for cells that name the same category, such as 1, 1.0 and 1,0."""
    key = fold_name(cell)
    with suppress(ValueError, ArithmeticError):
        return parse_number(key, {"."}).normalize() + Decimal(0) if len(key) < 25 else key
    return key


def read_sheet(file: str, required: Sequence[str], notes: list[str]) -> Sheet:
    """Read a file whose header contains the `required` columns.

    Raises:
        DatasetError: If the file is unreadable or has no rows.
    """
    try:
        with (gzip.open if file.lower().endswith(".gz") else open)(file, "rb") as stream:
            if file.lower().endswith(
                (".parquet", ".pq")
            ):  # given a path, Arrow would bypass the tracking of dependencies
                frame = pd.read_parquet(stream).rename(columns=lambda name: str(name).strip())
                sheet = Sheet(file, frame.set_axis(np.zeros(len(frame), int)))
            else:
                sheet = _parse_csv(file, decode_text(Path(file), stream.read()), required, notes)
    except SpecError as error:
        raise DatasetError(str(error).removesuffix(".")) from None
    except (OSError, ValueError, EOFError, zlib.error) as error:
        reason = " ".join(str(error).split()).rstrip(".")
        raise DatasetError(f"cannot read {file}: {reason}; expected a table with a header row") from None
    if sheet.frame.empty:
        raise DatasetError(f"{file} has no rows; add data or remove the file")
    return sheet


def _find_header(file: str, text: str, labels: set[str]) -> tuple[tuple[str, ...], Iterator[Row], str]:
    """Return the header, rows and delimiter, given the folded names of the label columns.

    The header is the row that has these names, unless that row holds data. Otherwise, it is the first full row.

    Raises:
        DatasetError: If that row holds data too.
    """

    def has_labels(cells: Sequence[str]) -> bool:
        return labels <= set(map(fold_name, cells))

    def is_any_row(cells: Sequence[str]) -> bool:
        return True

    # A number can occur in any row, so it does not identify the header.
    for is_header in (is_any_row,) if all(map(is_number, labels)) else (has_labels, is_any_row):
        header, rows, separator = read_records(Path(file), text, is_header)
        sample = list(islice(rows, SNIFF_CELLS))
        if is_header is has_labels and _follows_data(file, text, header):
            continue
        if not _is_data_row(header, sample, labels):
            return header, chain(sample, rows), separator
    problem = f"{file} has no header: its first row, {quote(separator.join(header))}, holds data"
    raise DatasetError(
        f'{problem}; add a line that names its {len(header)} columns, and set "label" to one of the names'
    )


def _follows_data(file: str, text: str, header: tuple[str, ...]) -> bool:
    """Return whether a supposed header has numbers, and is not the first full row. It then merely has a rare class."""
    if not any(map(is_number, header)):
        return False
    first, _, _ = read_records(Path(file), text, lambda _: True)
    return first != header and len(first) == len(header) and all(first)


def _is_data_row(cells: Sequence[str], below: Sequence[Row], labels: set[str]) -> bool:
    """Return whether a supposed header resembles the rows below it."""
    if not below:
        return False
    keys = list(map(fold_name, cells))
    columns = list(zip(*(row.cells for row in below), strict=True))

    def recurs(index: int) -> bool:
        return keys[index] in map(fold_name, set(columns[index]))

    def names_numbers(index: int) -> bool:
        is_word = keys[index] not in NO_NUMBER and not is_number(cells[index])
        return is_word and 2 * sum(map(is_number, columns[index])) > len(below) and not recurs(index)

    indices = range(len(cells))
    if any(keys[index] in labels and not is_number(cells[index]) and not recurs(index) for index in indices):
        return False
    numeric = [index for index in indices if is_number(cells[index])]
    if not numeric:
        return not any(map(names_numbers, indices)) and 2 * sum(map(recurs, indices)) >= len(cells)
    if len(numeric) > 1 and all(cells[index].isdecimal() for index in numeric):
        # Columns may be numbered, as by pandas, or named after years.
        gaps = set(np.diff([int(cells[index]) for index in numeric]))
        is_sequence = gaps == {1} or (len(numeric) > 2 and len(gaps) == 1 and min(gaps) > 0)
        if is_sequence and not all(map(recurs, numeric)):
            return False
    return sum(map(names_numbers, indices)) < len(numeric)


def _parse_csv(file: str, text: str, required: Sequence[str], notes: list[str]) -> Sheet:
    header, rows, separator = _find_header(file, text, set(map(fold_name, required)))
    names: list[str] = []
    for index, cell in enumerate(header):  # named as pandas does
        names.append(f"{cell}.{header[:index].count(cell)}" if cell and cell in names else cell or f"Unnamed: {index}")
    chunks = []
    while chunk := list(islice(rows, CHUNK_ROWS)):
        chunks.append(pd.DataFrame([row.cells for row in chunk], [row.line for row in chunk], names, "str"))
    if not chunks:
        return Sheet(file, pd.DataFrame())
    frame = pd.concat(chunks)
    frame = frame.drop(
        columns=[name for name, cell in zip(names, header, strict=True) if not cell and (frame[name] == "").all()]
    )
    name, cell = next(((name, cell) for name, cell in frame.iloc[-1].items() if cell), (names[0], ""))
    if fold_name(cell).removesuffix(":") in _TOTALS and (frame[name] == cell).sum() == 1:
        notes.append(f"the totals on line {frame.index[-1]} of {os.path.basename(file)} are ignored")
        frame = frame.iloc[:-1]
    return Sheet(file, frame, separator)
