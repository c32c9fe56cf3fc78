"""Parsing of localised numbers: 1234.5, 1,234.5, 1.234,5, 1 234,5 and 1'234.5.

An ambiguous number such as "1.234" is resolved from the other numbers in its table, or rejected.
"""

import re
from collections.abc import Collection, Iterable
from decimal import Decimal

from testbed.spec.parsing.diagnostics import quote, value_error

_NUMBER = re.compile(r"([-+]?)(\d(?:[\d., ']*\d)?\.?|[.,]\d+)([eE][-+]?\d{1,3})?", re.ASCII)
_GROUPED = re.compile(r"[1-9]\d{0,2}([., '])\d{3}(?:\1\d{3})*", re.ASCII)
_MINUS = "\u2212"
"""Unicode minus sign."""


def is_number(text: str) -> bool:
    """Return whether `text` is a number in any supported locale."""
    match = _NUMBER.fullmatch(text)
    return match is not None and bool(_interpret(match[2]))


def detect_separators(cells: Iterable[str]) -> set[str]:
    """Return the characters that are unambiguously used as a decimal separator in at least one cell."""
    punctuated = (cell for cell in cells if "." in cell or "," in cell)
    candidates = [_interpret(match[2]) for cell in punctuated if (match := _NUMBER.match(cell))]
    return {separator for parses in candidates if len(parses) == 1 for separator in parses}


def parse_number(text: str, separators: Collection[str]) -> Decimal:
    """Parse a number, given the decimal separators used in its table.

    Raises:
        ValueError: If `text` is not a number or is ambiguous.
    """
    if not text:
        raise ValueError("expected a number, got an empty cell.")
    match = _NUMBER.fullmatch(text.replace(_MINUS, "-"))
    parses = _interpret(match[2]) if match else {}
    if match is None or not parses:
        raise value_error("a number", text)
    values = sorted(set(parses.values()))
    if len(values) == 2 and len(separators) == 1:
        values = [parses[separator] for separator in separators]
    if len(values) == 2:
        raise ValueError(f"ambiguous number {quote(text)}; use {values[1]} or {values[0]}0.")
    return Decimal(f"{match[1]}{values[0]}{match[3] or ''}")


def _interpret(digits: str) -> dict[str, str]:
    """Map each plausible decimal separator to the normalised number it implies, such as "1234.5"."""
    parses = {}
    for separator in ".,":
        integer, mark, fraction = digits.partition(separator)
        is_valid_integer = integer.isdecimal() or not integer or _GROUPED.fullmatch(integer)
        if is_valid_integer and (fraction.isdecimal() or not fraction):
            parses[separator] = re.sub(r"\D", "", integer) + (mark and f".{fraction}")
    return parses
