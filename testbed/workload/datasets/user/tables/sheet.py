"""The columns of a site's file, and their interpretation as numbers, categories or missing values.

Title rows above the header and a final row of totals are skipped.
"""

import os
import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from testbed.spec.importers.tabular.cells import CALCULATION_HINT, UNCALCULATED, check_width, read_cells
from testbed.spec.importers.tabular.csv_table import SPREADSHEET_ERROR
from testbed.spec.parsing.diagnostics import SpecError, quote
from testbed.spec.parsing.encoding import normalise_text
from testbed.spec.parsing.locale_numbers import detect_separators, is_number, parse_number
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.labels import fold_name
from testbed.workload.datasets.user.tables.header import NO_NUMBER, find_header, split_columns
from testbed.workload.datasets.user.tables.table_files import find_partitions

NO_NAME = frozenset(("", "?", "n/a", "<na>", "nan", "null"))
"""Folded cells that stand for a missing name. `None` and `NA` are often names."""
_BOOLEANS = {"false": 0.0, "true": 1.0}
_NEGATIVE = re.compile(r"\(\s*([\d.,][^()]*?)\s*\)|([\d.,].*?)\s*-")
"""A negative number as spreadsheets and accounting programs write it: (1.5) or 1.5-."""
_AMBIGUOUS = r"^\s*[-+]?[1-9]\d{0,2}[.,]\d{3}\s*$"
_INDEX = re.compile(r"unnamed:0(?:\.\d+)*|__index_level_\d+__")
"""Folded name of an index that pandas has read and saved again."""
_TOTALS = ("total", "totals", "grandtotal", "sum", "summe", "gesamt")
BATCH_CELLS = 20_000
"""Number of cells of short columns that are converted together."""
SNIFF_CELLS = 100
"""Number of cells of each kind, in each batch, from which the decimal separator is detected."""


@dataclass
class Sheet:
    """The cells of one file."""

    file: str
    columns: dict[str, Any]
    """Arrow array of strings or numbers, by heading."""
    lines: Array
    """Line of each row, or zeros for Parquet."""
    separator: str = ""
    has_header: bool = True
    index: list[str] = field(default_factory=list)
    """Columns that hold the index of a data frame, or the values by which a dataset is partitioned."""
    sources: dict[str, Sheet] = field(default_factory=dict)
    """Origin of each column that comes from another file."""
    missing_values: Collection[str] = ()
    """Additional folded cells that stand for a missing value."""
    numeric: Sequence[str] = ()
    """Columns that may show which decimal separator the file uses."""
    is_strict: bool = True
    """Whether an ambiguous number is an error, rather than an invalid cell."""

    def __len__(self) -> int:
        return len(self.lines)

    def locate(self, row: int, name: str) -> str:
        """Return the position of a column's cell in a zero-based data row, for a message."""
        source = self.sources.get(name, self)
        line = source.lines[row]
        return f"{source.file}, line {line}, data row {row + 1}" if line else f"{source.file}, row {row + 1}"

    def read_names(self, name: str, markers: Collection[str] | None = None) -> Array:
        """Return a column as an array of strings. With `markers`, those and other missing values are empty.

        Raises:
            DatasetError: If a cell is garbled, or is a formula without a result.
        """
        codes, values = factorise(self.columns[name])
        cells = ["" if value is None or value != value else " ".join(str(value).split()) for value in values]
        if garbled := [code for code, cell in enumerate(cells) if "\N{REPLACEMENT CHARACTER}" in cell]:
            location = self.locate(int((codes == garbled[0]).argmax()), name)
            problem = f'{quote(cells[garbled[0]])} in column "{name}" has lost a character in an earlier conversion'
            raise DatasetError(f"{location}: {problem}; correct it")
        if UNCALCULATED in cells:
            location = self.locate(int((codes == cells.index(UNCALCULATED)).argmax()), name)
            raise DatasetError(f'{location}: column "{name}" {CALCULATION_HINT}')
        if markers is not None:
            cells = ["" if self._is_missing(cell, markers) else cell for cell in cells]
        names: Array = np.array(cells, object)[codes]
        return names

    def read_numbers(self, names: Sequence[str], numbers: Array, is_invalid: Array) -> None:
        """Fill a row of `numbers` with each column, with NaN for missing and invalid cells, and mark the latter.

        Raises:
            DatasetError: If a number is ambiguous.
        """
        rows = {name: row for row, name in enumerate(names)}
        for name in names:
            if self.columns[name].type != pa.string():
                numbers[rows[name]] = self.columns[name].cast(pa.float64(), safe=False).to_numpy()
        is_mixed = len(self._separators) > 1  # each column then has its own
        for batch, cells in self._iter_batches(names, 1 if is_mixed else BATCH_CELLS):
            separators = _detect_separators(cells) if is_mixed else self._separators
            positions = [rows[name] for name in batch]
            parsed = self._parse(batch, cells, separators)
            numbers[positions], is_invalid[positions] = (array.reshape(len(batch), -1) for array in parsed)
        for marker in self.missing_values:
            with suppress(ValueError):
                numbers[numbers == float(marker)] = np.nan

    def has_marked_negatives(self, name: str) -> bool:
        """Return whether a column has a cell such as (1) or 1-."""
        return any(_NEGATIVE.fullmatch(str(cell).strip()) for cell in self.columns[name].unique().to_pylist())

    def _iter_batches(self, names: Sequence[str], num_cells: int) -> Iterator[tuple[list[str], Any]]:
        """Yield the names of some columns of strings, and their cells in one array."""
        texts = [name for name in names if self.columns[name].type == pa.string()]
        size = max(1, num_cells // len(self))
        for start in range(0, len(texts), size):
            batch = texts[start : start + size]
            yield batch, pa.concat_arrays([chunk for name in batch for chunk in list_chunks(self.columns[name])])

    def _parse(self, names: list[str], cells: Any, separators: set[str]) -> tuple[Array, Array]:
        """Let Arrow convert the plain numbers, and interpret each other distinct cell once."""
        is_invalid = np.zeros(len(cells), bool)
        if separators == {"."} or (separators == {","} and b"." not in _get_bytes(cells)):
            with suppress(pa.ArrowInvalid):
                _cast(cells.take(np.arange(min(len(cells), SNIFF_CELLS))), separators)  # many failures are slow
                return _cast(cells, separators), is_invalid
        cells = pc.ascii_trim_whitespace(cells)
        fraction = rf"([{min(separators)}]\d+)?" if len(separators) == 1 else ""
        is_plain = np.asarray(pc.match_substring_regex(cells, rf"^-?\d+{fraction}([eE][-+]?\d+)?$"))
        numbers = np.empty(len(cells))
        numbers[is_plain] = _cast(cells.filter(is_plain), separators)
        others = np.flatnonzero(~is_plain)
        codes, distinct = factorise(cells.take(others))
        values, is_unknown = np.full(len(distinct), np.nan), np.zeros(len(distinct), bool)
        for code, cell in enumerate(distinct):
            if self._is_missing(cell, NO_NUMBER):
                continue
            try:
                values[code] = float(parse_number(_normalise_number(cell), separators))
            except ValueError:
                values[code] = _BOOLEANS.get(fold_name(cell), np.nan)
                is_unknown[code] = np.isnan(values[code])
                if self.is_strict and is_number(_normalise_number(cell)):
                    column, row = divmod(int(others[(codes == code).argmax()]), len(self))
                    problem = f'{self.locate(row, names[column])}: "{cell}" in column "{names[column]}" is ambiguous'
                    raise DatasetError(f"{problem}; remove the thousands separator, or add a decimal place") from None
        numbers[others], is_invalid[others] = values[codes], is_unknown[codes]
        return numbers, is_invalid

    def _is_missing(self, cell: str, markers: Collection[str]) -> bool:
        key = fold_name(cell)
        return key in markers or key in self.missing_values or SPREADSHEET_ERROR.fullmatch(cell) is not None

    @cached_property
    def _separators(self) -> set[str]:
        """Decimal separators of the file. Between semicolons, 1.234 may be an integer, so there is no default."""
        found = set().union(*(_detect_separators(cells) for _, cells in self._iter_batches(self.numeric, BATCH_CELLS)))
        return found or (set() if self.separator == ";" else {"."})


def _get_bytes(cells: Any) -> bytes:
    """Return the characters of an Arrow array of strings."""
    return bytes(cells.buffers()[2] or b"")


def _cast(cells: Any, separators: set[str]) -> Array:
    """Convert plain numbers, or raise `ArrowInvalid`."""
    if separators == {","}:  # ten times as fast as replace_substring
        characters = pa.py_buffer(_get_bytes(cells).replace(b",", b"."))
        cells = pa.StringArray.from_buffers(len(cells), cells.buffers()[1], characters, offset=cells.offset)
    return np.asarray(cells.cast(pa.float64()))


def _detect_separators(cells: Any) -> set[str]:
    """Return the decimal separators that some of these cells show."""
    characters = _get_bytes(cells)
    sample = []
    for mark in ".,":
        if mark.encode() in characters:
            marked = cells[:BATCH_CELLS].filter(pc.match_substring(cells[:BATCH_CELLS], mark))
            marked = marked if len(marked) else cells.filter(pc.match_substring(cells, mark))
            clear = marked.filter(pc.invert(pc.match_substring_regex(marked, _AMBIGUOUS)))
            grouped = clear.filter(pc.greater(pc.count_substring(clear, mark), 1))
            sample += [*clear.unique()[:SNIFF_CELLS].to_pylist(), *grouped[:SNIFF_CELLS].to_pylist()]
    return detect_separators(filter(is_number, map(_normalise_number, sample)))


def _normalise_number(cell: str) -> str:
    """Return a cell with ASCII digits and, if it is a negative number, a leading minus sign."""
    text = unicodedata.normalize("NFKC", cell).strip().replace("\u2212", "-")
    if match := _NEGATIVE.fullmatch(text):
        return f"-{match[1] or match[2]}"
    return text


def list_chunks(column: Any) -> list[Any]:
    """Return the parts of an Arrow array, which may be chunked."""
    return list(column.chunks) if isinstance(column, pa.ChunkedArray) else [column]


def factorise(column: Any) -> tuple[Array, list[Any]]:
    """Return the index of each cell of an Arrow array among its distinct values, and those values."""
    values = column.unique()
    return np.asarray(pc.index_in(column, values)), values.to_pylist()


def fold_category(cell: str) -> object:
    """Return a key that is equal for cells that name the same category, such as 1, 1.0 and 1,0."""
    key = fold_name(cell)
    with suppress(ValueError, ArithmeticError):
        return parse_number(key, {"."}).normalize() + Decimal(0) if len(key) < 25 else key
    return key


def read_sheet(file: str, labels: Sequence[str], notes: list[str]) -> Sheet:
    """Read a file whose header, if it has one, contains the `labels`. Other files have columns numbered from 1.

    Raises:
        DatasetError: If the file is unreadable, has no rows, or needs a header.
    """
    try:
        sheet = _read_sheet(file, labels)
    except SpecError as error:
        raise DatasetError(str(error).removesuffix(".")) from None
    if not len(sheet) or not sheet.columns:
        raise DatasetError(f"{file} has no rows; add data or remove the file")
    columns = list(sheet.columns.values())
    column = next((column for column in columns if str(column[-1]).strip()), columns[0])
    is_total = sheet.lines[-1] and fold_name(str(column[-1])).removesuffix(":") in _TOTALS
    if is_total and len(sheet) > 1 and pc.sum(pc.equal(column, column[-1])).as_py() == 1:
        notes.append(f"the totals on line {sheet.lines[-1]} of {os.path.basename(file)} are ignored")
        sheet.columns = {name: column[:-1] for name, column in sheet.columns.items()}
        sheet.lines = sheet.lines[:-1]
    sheet.index += [name for name in sheet.columns if _INDEX.fullmatch(fold_name(name))]
    for name, value in find_partitions(file).items():
        if fold_name(name) not in map(fold_name, sheet.columns):
            sheet.columns[name] = pa.repeat(value, len(sheet))
            sheet.index.append(name)
    return sheet


def _read_sheet(file: str, labels: Sequence[str]) -> Sheet:
    path = Path(file)
    wanted = set(map(fold_name, labels))
    cells = read_cells(path, is_header=lambda row: bool(wanted) and wanted <= set(map(fold_name, row)))
    check_width(cells)
    if (table := cells.columns) is not None:
        columns = dict(zip(map(str.strip, table.column_names), map(_to_cells, table.columns), strict=True))
        index = (table.schema.pandas_metadata or {}).get("index_columns", ())
        return Sheet(
            file, columns, np.zeros(len(table), np.int64), index=[name for name in index if isinstance(name, str)]
        )
    text, separator = cells.text, cells.separator
    del cells  # only one copy of a large file's text is kept
    text = normalise_text(path, text)
    data = text.encode()
    del text
    header = find_header(path, data, separator, wanted)
    if header.is_data and not all(map(str.isdecimal, labels)):
        problem = f"{file} has no header: its first row, {quote(header.separator.join(header.cells))}, holds data"
        fix = f'set "label" to the number of a column, from 1 to {header.width}, or add a line that names the columns'
        raise DatasetError(f"{problem}; {fix}")
    arrays, lines = split_columns(path, data, header)
    sheet = Sheet(file, {}, lines, header.separator, has_header=not header.is_data)
    counts = Counter[str]()
    for position, (cell, column) in enumerate(zip(header.cells, arrays, strict=False)):
        if not cell and not pc.any(pc.not_equal(pc.ascii_trim_whitespace(column), "")).as_py():
            continue
        name = str(position + 1) if header.is_data else cell or f"Unnamed: {position}"  # as pandas names it
        if not cell and not header.is_data and len(sheet.index) == len(sheet.columns):
            sheet.index.append(name)
        sheet.columns[f"{name}.{counts[name]}" if counts[name] else name] = column
        counts[name] += 1
    return sheet


def _to_cells(column: Any) -> Any:
    """Return a Parquet file's column as it is if it holds numbers, and otherwise as strings. Durations are seconds."""
    if pa.types.is_duration(column.type):  # pandas chooses its unit by the type of the dates
        ticks = column.cast(pa.int64()).cast(pa.float64(), safe=False)
        return pc.divide(ticks, np.timedelta64(1, "s") / np.timedelta64(1, column.type.unit))
    if pa.types.is_integer(column.type) or pa.types.is_floating(column.type) or pa.types.is_boolean(column.type):
        return column
    with suppress(pa.ArrowException):
        return column.cast(pa.string()).fill_null("")
    return pa.chunked_array([[str(value) for value in column.to_pylist()]], pa.string())  # lists, for example
