"""Evidence for the unit of a rate column whose heading has none. The magnitude alone cannot tell bits from bytes."""

import re
from decimal import Decimal
from statistics import median
from typing import Protocol

from testbed.spec.importers.tabular.headings import Column
from testbed.spec.parsing.diagnostics import quote
from testbed.spec.parsing.units import DURATION, RATE


class Reader(Protocol):
    """The columns of a table, and their values."""

    columns: list[Column]

    def sample(self, column: Column) -> list[tuple[Decimal, str]]: ...


_TOOLS = (
    ("Ookla's CSV format", "B/s", {"download bytes", "upload bytes", "share url"}),
    ("speedtest-cli's CSV format", "bit/s", {"server id", "sponsor", "server name", "distance"}),
    ("speedtest-cli's JSON format", "bit/s", {"bytes sent", "bytes received", "server sponsor"}),
)
"""Formats, the unit of their columns "download" and "upload", and other columns that identify them."""
_MIN_UNCONVERTED = 1e4
"""Smallest typical value in a tool's own unit. Smaller ones have probably been converted."""
_CANDIDATES = ("bit/s", "kbit/s", "Mbit/s", "Gbit/s", "B/s")
_TEST_SECONDS = (0.5, 300)
"""Range of the length of a speed test, which identifies the unit of a duration."""
_DIRECTION = re.compile(r"\b(?:up|down)(?:load|link|stream)?\b|\b(?:ul|dl|tx|rx)\b")


def infer_rate_unit(reader: Reader, column: Column) -> tuple[str, str]:
    """Return the unit of a rate column and the evidence for it, or two empty strings."""
    if not (rate := _get_typical(reader, column)):
        return "", ""
    for tool, unit, signature in _TOOLS:
        is_match = column.name in ("download", "upload") and signature <= {other.name for other in reader.columns}
        if is_match and rate >= _MIN_UNCONVERTED:
            return unit, f"as in {tool}"
    size, length = (_find_sibling(reader, column, name) for name in ("bytes", "elapsed|duration|seconds"))
    if size is None or length is None or not (elapsed := _get_typical(reader, length)):
        return "", ""
    if length.unit in DURATION.units:
        seconds = elapsed * float(DURATION.units[length.unit])
    else:
        lengths = (elapsed * factor for factor in (1, 1e-3, 1e-6))
        seconds = next((length for length in lengths if _TEST_SECONDS[0] <= length <= _TEST_SECONDS[1]), 0.0)
    bits = 8 * _get_typical(reader, size)
    for unit in _CANDIDATES:
        if bits / 2 < rate * float(RATE.units[unit]) * seconds < 2 * bits:
            return unit, f"from {quote(size.heading)} and {quote(length.heading)}"
    return "", ""


def _get_typical(reader: Reader, column: Column) -> float:
    return median([float(number) for number, _ in reader.sample(column) if number > 0] or [0.0])


def _find_sibling(reader: Reader, rate: Column, pattern: str) -> Column | None:
    """Return the only column that matches `pattern` and has the same direction as `rate`, or else none at all."""
    matches = [c for c in reader.columns if not c.quantity and re.search(rf"(?<!\b[kmg] )\b(?:{pattern})\b", c.name)]
    for direction in (_DIRECTION.findall(rate.name), []):
        if found := [column for column in matches if _DIRECTION.findall(column.name) == direction]:
            return found[0] if len(found) == 1 else None
    return None
