"""From a path to cells, for training data, traces and matrices: CSV, TSV, gzip, Parquet and Excel workbooks.

A worksheet becomes the CSV text that Excel would export, so it is read by the same rules.
"""

import csv
import gzip
import io
import re
import warnings
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

lazy import openpyxl
lazy import pyarrow as pa

from testbed.listing import format_names
from testbed.spec.parsing.diagnostics import quote
from testbed.spec.parsing.encoding import decode_text, file_error

_LIKE_THOUSANDS = re.compile(r"-?[1-9]\d{0,2}\.\d{3}")


@dataclass(frozen=True)
class Cells:
    """The cells of a file, as they were written."""

    path: Path
    text: str = ""
    """Delimited text."""
    separator: str = ""
    """Its delimiter, if the format decides that."""
    columns: Any = None
    """Instead of `text`, the Arrow table of a Parquet file."""

    def to_text(self) -> Cells:
        """Return the same cells as delimited text."""
        if self.columns is None:
            return self
        columns = self.columns.to_pydict()
        columns.pop("__index_level_0__", None)  # pandas' unnamed index
        return Cells(self.path, _format_rows([columns, *zip(*columns.values(), strict=True)]), ",")


def read_cells(path: Path, *, errors: str = "strict", percentages: bool = False) -> Cells:
    """Read a file in the format that its suffix names. Any other file is delimited text.

    Args:
        path: The file.
        errors: Treatment of undecodable bytes, as in `bytes.decode`.
        percentages: Whether a worksheet's cell that shows 5% is read as that, rather than as 0.05.

    Raises:
        SpecError: If the file is unreadable, or is not in that format.
    """
    suffix = path.suffix.lower()
    try:
        with (gzip.open if suffix == ".gz" else open)(path, "rb") as stream:
            data = stream.read()  # given a path, Arrow would bypass the tracking of dependencies
    except (OSError, EOFError, zlib.error) as error:
        raise file_error(path, None, f"cannot read file: {getattr(error, 'strerror', None) or error}.") from None
    if suffix in (".parquet", ".pq"):
        return Cells(path, columns=_read_parquet(path, data))
    if suffix == ".xlsx":
        return Cells(path, _format_rows(_read_worksheet(path, data, percentages)), ",")
    return Cells(path, decode_text(path, data, errors))


def _read_parquet(path: Path, data: bytes) -> Any:
    import pyarrow.parquet as pq

    try:
        return pq.ParquetFile(pa.BufferReader(data)).read(use_threads=False)
    except (pa.ArrowException, OSError) as error:
        reason = " ".join(str(error).split()).rstrip(".")
        raise file_error(path, None, f"not a valid Parquet file ({reason}); save it again.") from None


def _read_worksheet(path: Path, data: bytes, percentages: bool) -> list[list[Any]]:
    """Return the rows of the only visible worksheet that has numbers."""

    def get_value(cell: Any) -> Any:
        if percentages and type(cell.value) in (int, float) and cell.number_format.endswith("%"):
            return f"{_format_cell(float(100 * Decimal(str(cell.value))))}%"
        return cell.value

    sheets = {}
    try:
        with warnings.catch_warnings(action="ignore"):  # about styles and extensions
            for sheet in openpyxl.load_workbook(io.BytesIO(data), read_only=True, data_only=True).worksheets:
                sheet.reset_dimensions()  # some programs state a wrong size
                if sheet.sheet_state == "visible":
                    sheets[sheet.title] = [list(map(get_value, row)) for row in sheet.iter_rows()]
    except Exception as error:  # openpyxl passes on the errors of its ZIP and XML parsers
        problem = f"not a valid Excel workbook ({error})"
        raise file_error(path, None, f'{problem}; save it as .xlsx without a password, or as "CSV UTF-8".') from None
    types = {title: {type(value) for row in rows for value in row} for title, rows in sheets.items()}
    filled = [title for title in sheets if types[title] - {type(None)}]
    titles = [title for title in filled if types[title] & {int, float}] or filled
    if len(titles) > 1:
        problem = f"the workbook has several sheets with data ({format_names(map(quote, titles))})"
        raise file_error(path, None, f"{problem}; hide the others, or save each sheet as a file of its own.")
    rows = sheets[titles[0]] if titles else []
    width = max(map(len, rows), default=0)
    return [row + [None] * (width - len(row)) for row in rows]


def _format_rows(rows: Iterable[Iterable[Any]]) -> str:
    stream = io.StringIO()
    csv.writer(stream).writerows(map(_format_cell, row) for row in rows)
    return stream.getvalue()


def _format_cell(value: Any) -> str:
    text = "" if value is None else str(value)
    if isinstance(value, float) and _LIKE_THOUSANDS.fullmatch(text):
        return f"{text}0"  # beside text with a decimal comma, 1.234 would be 1234
    return text
