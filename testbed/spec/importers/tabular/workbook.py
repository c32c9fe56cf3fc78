"""The worksheet of an Excel workbook that holds its data, with the values that a spreadsheet program shows."""

import io
import warnings
import zipfile
from collections.abc import Callable
from datetime import timedelta
from decimal import Decimal
from itertools import islice, product
from pathlib import Path
from typing import Any

import openpyxl
from openpyxl.cell.read_only import ReadOnlyCell

# The public reader pads each row up to its last formatted cell, which took 13 times as long for 2,000 rows with one
# in the last column. It also hides merged ranges and uncalculated formulas, unless it loads the workbook twice and
# builds an object per cell, which took 2.5 times the time and 6 times the memory for 3,000 plain rows.
from openpyxl.worksheet._reader import FORMULA_TAG, WorkSheetParser

from testbed.listing import format_names
from testbed.spec.parsing.diagnostics import quote
from testbed.spec.parsing.encoding import file_error

type Rows = dict[int, dict[int, Any]]
"""The values of a worksheet by row and column, both from 1, without empty cells and rows."""
MAX_TITLE_ROWS = 50


class _Parser(WorkSheetParser):  # type: ignore[misc]
    """Parser that also marks the cells with formulas."""

    def parse_cell(self, element: Any) -> Any:
        return super().parse_cell(element) | {"is_formula": element.find(FORMULA_TAG) is not None}


def read_worksheet(
    path: Path, data: bytes, is_header: Callable[[list[str]], bool], uncalculated: str, *, as_shown: bool
) -> list[list[Any]]:
    """Return the rows of the only visible worksheet that has the header or, failing that, numbers.

    A formula without a result has the value `uncalculated`. See `read_cells` for the other arguments.
    """
    try:
        with warnings.catch_warnings(action="ignore"):  # about styles and extensions
            book = openpyxl.load_workbook(io.BytesIO(data), read_only=True, data_only=True)
            settings = zipfile.Path(io.BytesIO(data), "xl/workbook.xml")
            is_stale = settings.exists() and b'fullCalcOnLoad="1"' in settings.read_bytes()
            sheets = {
                sheet.title: _read_rows(sheet, uncalculated, is_stale=is_stale, as_shown=as_shown)
                for sheet in book.worksheets
                if sheet.sheet_state == "visible"
            }
    except Exception as error:  # openpyxl passes on the errors of its ZIP and XML parsers
        problem = f"not a valid Excel workbook ({error})"
        raise file_error(path, None, f'{problem}; save it as .xlsx without a password, or as "CSV UTF-8".') from None
    titles = [title for title, rows in sheets.items() if rows]
    titles = [title for title in titles if is_header(_find_widest_row(sheets[title]))] or titles
    titles = [title for title in titles if any(map(_has_numbers, sheets[title].values()))] or titles
    if len(titles) > 1:
        problem = f"the workbook has several sheets with data ({format_names(map(quote, titles))})"
        raise file_error(path, None, f"{problem}; hide the others, or save each sheet as a file of its own.")
    rows = sheets[titles[0]] if titles else {}
    columns = range(1, 1 + max(map(max, rows.values()), default=0))
    return [list(map(rows[row].get, columns)) if row in rows else [] for row in range(1, 1 + max(rows, default=0))]


def _read_rows(sheet: Any, uncalculated: str, *, is_stale: bool, as_shown: bool) -> Rows:
    book = sheet.parent
    rows: Rows = {}
    formulas = []
    with sheet._get_source() as source:
        parser = _Parser(source, sheet._shared_strings, True, book.epoch, book._date_formats, book._timedelta_formats)
        for cell in (cell for _, cells in parser.parse() for cell in cells):
            if cell.pop("is_formula") and cell["data_type"] not in ("s", "str"):  # a text result may be empty
                formulas.append(cell)
            value = cell["value"]
            if as_shown and type(value) in (int, float) and ReadOnlyCell(sheet, **cell).number_format.endswith("%"):
                value = f"{float(100 * Decimal(str(value)))}%"
            if isinstance(value, timedelta) and not as_shown:
                value = value.total_seconds()
            if value not in (None, ""):
                rows.setdefault(cell["row"], {})[cell["column"]] = value
    has_placeholders = is_stale and not any(cell["value"] for cell in formulas)  # XlsxWriter stores 0 as each result
    for cell in formulas:
        if cell["value"] is None or has_placeholders:
            rows.setdefault(cell["row"], {})[cell["column"]] = uncalculated
    _fill_ranges(rows, parser.merged_cells.mergeCell if parser.merged_cells else [])
    return dict(sorted(rows.items()))


def _fill_ranges(rows: Rows, ranges: list[Any]) -> None:
    """Give each cell of a merged range its value. Titles stay one cell, or they would look like a header."""
    height, width = max(rows, default=0), max(map(max, rows.values()), default=0)
    header = next((number - 1 for number, row in rows.items() if _has_numbers(row)), 0)
    for area in ranges:
        first = rows.get(area.min_row, {})
        is_title = area.max_col > area.min_col and (len(first) == 1 or area.max_row < header)
        if area.min_col not in first or is_title:
            continue
        down = range(area.min_row, min(area.max_row, height) + 1)
        across = range(area.min_col, min(area.max_col, width) + 1)
        for row, column in product(down, across):
            rows.setdefault(row, {})[column] = first[area.min_col]


def _find_widest_row(rows: Rows) -> list[str]:
    """Return the cells of the likely header. A codebook names the columns too, but further down."""
    return list(map(str, max(islice(rows.values(), MAX_TITLE_ROWS), key=max).values()))


def _has_numbers(row: dict[int, Any]) -> bool:
    return any(type(value) in (int, float) for value in row.values())
