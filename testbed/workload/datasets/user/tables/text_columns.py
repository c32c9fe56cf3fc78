"""A column of text and a column of labels, read from a table exactly as they were written."""

import csv
import io
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import NamedTuple

from testbed.spec.importers.tabular.cells import CALCULATION_HINT, UNCALCULATED, read_cells
from testbed.spec.parsing.diagnostics import SpecError, format_unknown
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.labels import fold_name

MAX_TITLE_LINES = 50
"""Number of lines in which the header is sought."""
_DELIMITERS = "\t,;|"
_CARRIAGE_RETURN = "\ud800"
"""Placeholder that no decoded file contains."""
_NEEDS_QUOTING = re.compile(f'["\t\r\n{_CARRIAGE_RETURN}]')


class LabelledRow(NamedTuple):
    """A text and its label, with the position of their row for messages."""

    location: str
    text: str
    label: str


def read_text_columns(file: str, text: str, label: str, notes: list[str]) -> list[LabelledRow]:
    """Return the cells of the columns named `text` and `label`, and add a note if any line is not a row.

    Raises:
        DatasetError: If the file is unreadable or malformed, or lacks a column or a label.
    """
    try:
        cells = read_cells(Path(file), is_header=lambda row: fold_name(label) in map(fold_name, row))
    except SpecError as error:
        raise DatasetError(str(error).removesuffix(".")) from None
    if cells.columns is None:
        rows = _read_csv(file, cells.text, text, label, notes)
    else:
        columns = [cells.columns[_find_column(file, cells.columns.column_names, name)] for name in (text, label)]
        strings = (["" if value is None else str(value) for value in column.to_pylist()] for column in columns)
        rows = [LabelledRow(f"{file}, row {row}", *pair) for row, pair in enumerate(zip(*strings, strict=True), 1)]
    if not rows:
        raise DatasetError(f"{file} has no rows; add data or remove the file")
    if uncalculated := [row for row in rows if UNCALCULATED in (row.text, row.label)]:
        raise DatasetError(f"{uncalculated[0].location}: the row {CALCULATION_HINT}")
    if incomplete := [row for row in rows if not row.label.strip()]:
        problem = f'{incomplete[0].location}: column "{label}" has no value (incomplete rows: {len(incomplete):,})'
        raise DatasetError(f"{problem}; fill it in or remove the row")
    return rows


def _find_column(file: str, headings: Sequence[str], name: str) -> int:
    if name in headings:
        return headings.index(name)
    keys = list(map(fold_name, headings))
    if fold_name(name) not in keys:
        raise DatasetError(f"{file}: {format_unknown(name, 'a column', headings).rstrip('.')}")
    return keys.index(fold_name(name))


@dataclass(frozen=True)
class _Header:
    """The row that names the columns, and the dialect that it shows."""

    line: int
    cells: list[str]
    delimiter: str
    is_spaced: bool
    """Whether a space follows each delimiter."""


def _read_csv(file: str, content: str, text: str, label: str, notes: list[str]) -> list[LabelledRow]:
    lines = _split_lines(file, content)
    header = _find_header(lines, (text, label))
    text_index = _find_column(file, header.cells, text)
    label_index = _find_column(file, header.cells, label)
    width = len(header.cells)
    records = _split_records(file, lines, header, label_index, notes)

    rows: list[LabelledRow] = []
    ignored = []
    for line, cells in records.items():
        if not any(map(str.strip, cells)):
            continue
        is_comment = len(cells) < width and cells[0].startswith(("#", "```", "\x1a"))
        if is_comment or [cells[0].removeprefix("\ufeff"), *cells[1:]] == header.cells:
            ignored.append(line)
            continue
        if any(map(str.strip, cells[width:])):
            problem = f"{file}:{line}: the row has more fields than the header on line {header.line}"
            raise DatasetError(f"{problem}; name every column, and quote cells that contain {header.delimiter!r}")
        location = f"{file}, line {line}, data row {len(rows) + 1}"
        if len(cells) <= text_index:
            raise DatasetError(f'{location}: column "{text}" has no value; fill it in or remove the row')
        padded = [cell.replace(_CARRIAGE_RETURN, "\r") for cell in cells] + [""] * width
        rows.append(LabelledRow(location, padded[text_index], padded[label_index]))
    if ignored:
        problem = f"{file}, line {ignored[0]} is ignored as a comment or a repeated header"
        notes.append(f"{problem} (such lines: {len(ignored):,}); remove it, or quote the text that it belongs to")
    return rows


def _split_lines(file: str, content: str) -> list[str]:
    """Return the lines of a file with their endings."""
    if not content.strip():
        raise DatasetError(f"{file} is empty; expected a table with a header row")
    if re.match("[^\r\n]*\r*\n", content):  # pandas does not quote a lone carriage return, which then ends no line
        content = re.sub("\r(?!\r*\n)", _CARRIAGE_RETURN, content)
    return io.StringIO(content, newline="").readlines()


def _find_header(lines: Sequence[str], names: Sequence[str]) -> _Header:
    """Return the first of the rows that have the most of these column names, or else the first of the widest."""
    wanted = set(map(fold_name, names))
    best = _Header(1, [], ",", False)
    best_rank = (0, 0)
    for (number, line), delimiter in product(enumerate(lines[:MAX_TITLE_LINES], 1), _DELIMITERS):
        with suppress(csv.Error):
            line = line.removeprefix("# ")  # as numpy.savetxt writes it
            cells = next(csv.reader([line], delimiter=delimiter, skipinitialspace=True))
            rank = (len(wanted.intersection(map(fold_name, cells))), len(cells))
            if rank > best_rank:
                best = _Header(number, cells, delimiter, line.count(f"{delimiter} ") == len(cells) - 1)
                best_rank = rank
            if rank[0] == len(wanted):
                break
    return best


def _split_records(
    file: str, lines: Sequence[str], header: _Header, label_index: int, notes: list[str]
) -> dict[int, list[str]]:
    """Return the cells of the records below the header, by the number of their first line."""
    body = lines[header.line :]
    unquoted = {number: line.rstrip("\r\n").split("\t") for number, line in enumerate(body, header.line + 1)}
    unquoted = {number: cells for number, cells in unquoted.items() if cells != [""]}
    is_regular = all(len(cells) == len(header.cells) for cells in unquoted.values())
    may_be_unquoted = header.delimiter == "\t" and '"' not in lines[header.line - 1] and is_regular
    try:
        quoted = dict(_iter_quoted(file, body, header))
    except DatasetError:
        if not may_be_unquoted:
            raise
        return unquoted
    if not may_be_unquoted:
        return quoted
    if not _uses_quoting(quoted, unquoted, label_index):
        return unquoted
    changed = [line for line, cells in quoted.items() if cells != unquoted[line]]
    needs_quoting = any(_NEEDS_QUOTING.search(cell) for line in changed for cell in quoted[line])
    if changed and not needs_quoting:
        problem = f"{file}, line {changed[0]}: the quotation marks around a cell are removed"
        notes.append(f"{problem} (such lines: {len(changed):,}); if they belong to the text, save the file as CSV")
    return quoted


def _iter_quoted(file: str, body: Sequence[str], header: _Header) -> Iterator[tuple[int, list[str]]]:
    reader = csv.reader(body, delimiter=header.delimiter, skipinitialspace=header.is_spaced, strict=True)
    line = header.line + 1
    limit = csv.field_size_limit(2**31 - 1)
    try:
        for cells in reader:
            if cells:
                yield line, cells
            line = header.line + reader.line_num + 1
    except csv.Error:
        problem = f"{file}:{line}: a cell starts with a quotation mark, but does not end with one"
        raise DatasetError(f"{problem}; quote the whole cell, and double the quotation marks inside it") from None
    finally:
        csv.field_size_limit(limit)


def _uses_quoting(quoted: dict[int, list[str]], unquoted: dict[int, list[str]], label_index: int) -> bool:
    """Return whether a TSV file's quotation marks enclose cells, rather than being text, if both readings are valid."""
    if any(len(cells) != len(unquoted[line]) for line, cells in quoted.items()):
        return False
    if enclosed := unquoted.keys() - quoted.keys():
        # Lines between two quotation marks are rows of their own if they have the labels of other rows.
        labels = {cells[label_index] for cells in quoted.values()}
        spanned = [line for line, cells in unquoted.items() if line in enclosed or "\n" in "".join(quoted[line])]
        num_labelled = sum(unquoted[line][label_index] in labels for line in spanned)
        num_records = len(spanned) - len(enclosed)  # each has its label on one of its lines
        return 2 * (num_labelled - num_records) < len(enclosed)
    for index in range(len(next(iter(quoted.values()), ()))):
        pairs = [(unquoted[line][index], cells[index]) for line, cells in quoted.items()]
        if any(raw == cell for raw, cell in pairs):  # a writer quotes all cells, or those that need it
            for raw, cell in pairs:
                if '"' in raw and (raw == cell or not re.search(f'[",{_CARRIAGE_RETURN}]', cell)):
                    return False
    return True
