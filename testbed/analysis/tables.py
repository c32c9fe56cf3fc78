"""Tables of formatted values, which every output can render."""

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from testbed.analysis.quantities import (
    MISSING,
    format_amount,
    format_kilojoules,
    format_megabytes,
    format_number,
    format_time,
)
from testbed.analysis.text.formatting import capitalise
from testbed.spec.horizon import OPEN_TIME
from testbed.spec.metric import Metric

FORMATS: dict[str, tuple[str, Callable[[float], str]]] = {
    "time": ("s", format_number), "bytes": ("", format_megabytes),
    "rounds": ("", "{:,.0f}".format), "samples": ("", "{:,.0f}".format),
    "epoch": ("s", format_number), "energy": ("kJ", format_kilojoules), "cost": ("", format_amount),
}  # fmt: skip
"""Unit and formatter of each quantity."""
HEADINGS = {"bytes": "MB sent", "epoch": "time per epoch"}
"""Column headings that differ from the name of the quantity."""


class Cell(NamedTuple):
    """The content of a table cell."""

    text: str
    value: float | None = None
    """The number by which the cell is sorted; None for text."""
    link: str = ""


type Column[T] = tuple[str, Callable[[T], Cell | str | None]]
"""A heading and a function that returns an item's cell, or None if it has no value."""


@dataclass(frozen=True)
class Table:
    """A table whose first column names the rows."""

    title: str
    headings: Sequence[str]
    rows: Sequence[Sequence[Cell]]
    note: str = ""
    highlighted: Collection[int] = ()
    """Indices of the rows in bold."""

    @property
    def numeric(self) -> list[bool]:
        """Whether each column is aligned to the right."""
        return [any(cell.value is not None for cell in column) for column in zip(*self.rows, strict=True)]


def build_table[T](
    title: str, items: Sequence[T], columns: Iterable[Column[T]], note: str = "",
    highlight: Callable[[T], bool] = lambda _: False,
) -> Table:  # fmt: skip
    """Build a table with a row per item. Columns without any value are omitted."""
    headings = []
    kept_columns = []
    for heading, read in columns:
        values = [read(item) for item in items]
        if any(values):
            headings.append(heading)
            kept_columns.append(map(_to_cell, values))
    rows = [list(row) for row in zip(*kept_columns, strict=True)]
    highlighted = {index for index, item in enumerate(items) if highlight(item)}
    return Table(title, headings, rows, note, highlighted)


def _to_cell(value: Cell | str | None) -> Cell:
    if isinstance(value, Cell):
        return value
    return Cell(value or MISSING)


def convert_rows(title: str, rows: Sequence[Sequence[str]], note: str = "", keep_case: bool = False) -> Table | None:
    """Convert a heading row and rows of text to a table, or return None if there are none."""
    if not rows:
        return None
    headings, *body = rows
    if not keep_case:
        headings = list(map(capitalise, headings))
    return Table(title, headings, [list(map(Cell, row)) for row in body], note)


def format_cell(value: float | None, formatter: Callable[[float], str]) -> Cell | None:
    """Return the cell of a number, or None if it is unknown or infinite."""
    if value is None or not math.isfinite(value):
        return None
    return Cell(formatter(value), value)


def format_time_cell(time: float, limit: float) -> Cell:
    """Return the cell of a time to target, which is infinite if the target was not reached within `limit` seconds."""
    if time > limit == OPEN_TIME:
        return Cell("not reached", time)
    return Cell(format_time(time, limit), time)


def format_score_cell(metric: Metric, score: float | None, target: float | None = None) -> Cell | None:
    """Return the cell of a score."""
    return format_cell(score, lambda value: metric.format_score(value, target))


def format_traffic(size: float) -> str:
    """Format bytes as megabytes."""
    return f"{format_number(size / 1e6)} MB"


def format_span(values: Collection[float], formatter: Callable[[float], str]) -> Cell | None:
    """Format the range of several values, such as "32.6 to 43.8 s". Infinite values are censored."""
    if len(values) < 2 or any(map(math.isnan, values)):
        return None
    low = min(values)
    high = max(values)
    if math.isinf(low):
        return None
    first = formatter(low)
    if math.isinf(high):
        return Cell(f"{first} or more", low)
    last = formatter(high)
    if first == last:
        return Cell(last, low)
    unit = last.removeprefix(last.rstrip("% sxMBkJ"))
    return Cell(f"{first.removesuffix(unit)} to {last}", low)


def format_interval(
    numbers: Iterable[float], formatter: Callable[[float], str], limit: str | Sequence[str], separator: str = " "
) -> str:
    """Format a median and its interval, substituting `limit`, or one for each number, for censored values."""
    median, low, high = numbers
    if isinstance(limit, str):
        limit = [limit] * 3
    texts = list(limit)
    for index, value in enumerate((median, low, high)):
        if math.isfinite(value):
            texts[index] = formatter(value)
    if low == high or not (math.isfinite(low) or math.isfinite(high)):
        return texts[0]
    return f"{texts[0]}{separator}[{texts[1]}, {texts[2]}]"
