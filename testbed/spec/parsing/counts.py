"""Parsing of counts, such as `1.5B` parameters or `100k` steps."""

import re
from decimal import Decimal
from typing import Any

from testbed.spec.parsing.diagnostics import value_error

_FACTORS = {"": 1, "k": 10**3, "m": 10**6, "million": 10**6, "b": 10**9, "billion": 10**9, "t": 10**12}
_COUNT = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,20})?(?:e\+?[0-9]{1,2})?)\s*([a-z]*)")
_GROUPED = re.compile(r"[1-9][0-9]{0,2}(,[0-9]{3})+")
AMBIGUOUS_COUNT = re.compile(r"\+?([1-9][0-9]{0,2})\.000")
"""A number that is whole whether its point separates decimals or thousands."""


class AmbiguousNumber(float):
    """A YAML number such as 100.000. It is 100 as a real number, but may mean 100,000 as a count."""


NUMBER_TYPES = (int, float, AmbiguousNumber)
"""Exact types of the numbers in a YAML document, which exclude `bool`."""


def convert_count(value: Any) -> Any:
    """Return the integer that a count stands for, and any other value unchanged.

    Raises:
        ValueError: If the count is ambiguous.
    """
    if not isinstance(value, str | float):
        return value
    text = f"{value:.3f}" if isinstance(value, AmbiguousNumber) else str(value).strip().lower()
    if match := AMBIGUOUS_COUNT.fullmatch(text):
        raise ValueError(f"ambiguous count {text}; use {match[1]}000 or {match[1]}.")
    if _GROUPED.fullmatch(text):
        text = text.replace(",", "")
    match = _COUNT.fullmatch(text)
    if match and match[2] in _FACTORS:
        count = Decimal(match[1]) * _FACTORS[match[2]]
        if count == int(count):
            return int(count)
    return value


def parse_count(value: Any, low: int, high: int, expected: str) -> int:
    """Parse a whole number from `low` to `high`, raising `ValueError` with the description `expected` otherwise."""
    count = convert_count(value if isinstance(value, float) else str(value))
    if isinstance(count, int) and low <= count <= high:
        return count
    raise value_error(expected, value)
