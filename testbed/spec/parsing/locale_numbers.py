"""Parse numbers as spreadsheets of different countries write them: 1234.5, 1,234.5, 1.234,5, 1 234,5 and 1'234.5.

"1.234" alone may be a thousand or one. The other numbers of its table decide; nothing is guessed.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from decimal import Decimal

from testbed.spec.parsing.diagnostics import shown

_NUMBER = re.compile(r"([-+]?)(\d(?:[\d., ']*\d)?\.?|[.,]\d+)([eE][-+]?\d{1,3})?", re.ASCII)
_GROUPED = re.compile(r"[1-9]\d{0,2}([., '])\d{3}(?:\1\d{3})*", re.ASCII)
_MINUS = "\u2212"
"""the typographic minus sign."""


def is_number(text: str) -> bool:
    """Whether the text is a number in the notation of some country."""
    match = _NUMBER.fullmatch(text)
    return match is not None and bool(_readings(match[2]))


def decimal_separators(cells: Iterable[str]) -> set[str]:
    """Those of "." and "," that can only be the decimal separator in some cell."""
    marked = (cell for cell in cells if "." in cell or "," in cell)
    candidates = [_readings(match[2]) for cell in marked if (match := _NUMBER.match(cell))]
    return {separator for readings in candidates if len(readings) == 1 for separator in readings}


def number(text: str, separators: Collection[str]) -> Decimal:
    """The number in a text, given its table's decimal separators; ValueError if there is none, or it is ambiguous."""
    if not text:
        raise ValueError("a cell that needs a number is empty; write one.")
    match = _NUMBER.fullmatch(text.replace(_MINUS, "-"))
    readings = _readings(match[2]) if match else {}
    if match is None or not readings:
        raise ValueError(f"{shown(text)} is not a number.")
    values = sorted(set(readings.values()))
    if len(values) == 2 and len(separators) == 1:
        values = [readings[separator] for separator in separators]
    if len(values) == 2:
        raise ValueError(f"{shown(text)} may be {values[1]} or {values[0]}; write {values[1]}, or {values[0]}0.")
    return Decimal(f"{match[1]}{values[0]}{match[3] or ''}")


def _readings(digits: str) -> dict[str, str]:
    """Every number that the digits can mean, like "1234.5", keyed by the decimal separator that it implies."""
    readings = {}
    for separator in ".,":
        whole, mark, fraction = digits.partition(separator)
        if (whole.isdecimal() or not whole or _GROUPED.fullmatch(whole)) and (fraction.isdecimal() or not fraction):
            readings[separator] = re.sub(r"\D", "", whole) + (mark and f".{fraction}")
    return readings
