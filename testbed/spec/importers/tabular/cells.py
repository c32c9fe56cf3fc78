"""From a path to cells, for training data, traces and matrices: CSV, TSV, gzip, Parquet and Excel workbooks.

A worksheet becomes the CSV text that Excel would export, so it is read by the same rules.
"""

import csv
import gzip
import io
import re
import zlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

lazy import pyarrow as pa

from testbed.spec.parsing.encoding import decode_text, file_error
lazy from testbed.spec.importers.tabular.workbook import read_worksheet

UNCALCULATED = "=uncalculated formula"
"""The cell of a formula whose result the workbook does not hold."""
CALCULATION_HINT = "holds a formula that has not been calculated; open and save the file in a spreadsheet program"
MAX_COLUMNS = 100_000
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


def read_cells(
    path: Path, *, errors: str = "strict", as_shown: bool = False,
    is_header: Callable[[list[str]], bool] = lambda cells: False,
) -> Cells:  # fmt: skip
    """Read a file in the format that its suffix names. Any other file is delimited text.

    Args:
        path: The file.
        errors: Treatment of undecodable bytes, as in `bytes.decode`.
        as_shown: Whether a worksheet's 5% and 0:01:30 are read as that, rather than as 0.05 and 90 seconds.
        is_header: Function that recognises the header of the wanted worksheet.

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
        return Cells(path, _format_rows(read_worksheet(path, data, is_header, UNCALCULATED, as_shown=as_shown)), ",")
    return Cells(path, decode_text(path, data, errors))


def check_width(cells: Cells) -> None:
    """Refuse delimited text with too many columns, before any work is spent on each of them."""
    for line in islice(re.finditer(r"[^\r\n]+", cells.text), 5):  # a title may precede the header
        if len(line[0]) >= MAX_COLUMNS:
            unquoted = re.sub(r'"[^"]*"', "", line[0])
            _check_count(cells.path, 1 + max(map(unquoted.count, "\t;,|")))


def _check_count(path: Path, num_columns: int) -> None:
    if num_columns > MAX_COLUMNS:
        problem = f"the table has {num_columns:,} columns, and the maximum is {MAX_COLUMNS:,}"
        raise file_error(path, None, f"{problem}; give each sample a row, or return arrays from a loader.")


def _read_parquet(path: Path, data: bytes) -> Any:
    import pyarrow.parquet as pq

    try:
        file = pq.ParquetFile(pa.BufferReader(data))
        _check_count(path, file.metadata.num_columns)
        return file.read(use_threads=False)
    except (pa.ArrowException, OSError) as error:
        reason = " ".join(str(error).split()).rstrip(".")
        raise file_error(path, None, f"not a valid Parquet file ({reason}); save it again.") from None


def _format_rows(rows: Iterable[Iterable[Any]]) -> str:
    stream = io.StringIO()
    csv.writer(stream).writerows(map(_format_cell, row) for row in rows)
    return stream.getvalue()


def _format_cell(value: Any) -> str:
    text = "" if value is None else str(value)
    if isinstance(value, float) and _LIKE_THOUSANDS.fullmatch(text):
        return f"{text}0"  # beside text with a decimal comma, 1.234 would be 1234
    return text
