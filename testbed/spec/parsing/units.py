"""Parsing and formatting of quantities such as "100 Mbit/s", "20 ms", "64 kB", "80%", "10 W" and "5 J/MB".

The base units are bit/s, seconds, bytes, fractions, watts and joules per byte. Missing, mismatched and ambiguous units
are rejected. `kB` is 1000 bytes and `KiB` is 1024. Conversion uses decimal arithmetic, so "10 us" gives the float
nearest to 0.00001 without double rounding.
"""

import difflib
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any

from pydantic import PlainValidator

from testbed.spec.parsing.diagnostics import format_expected, quote, value_error
from testbed.spec.parsing.locale_numbers import parse_number as parse_decimal
from testbed.spec.parsing.section import accepts
from testbed.spec.parsing.unit_aliases import list_unit_candidates, normalise_unit

_TIMES = {"ns": "1e-9", "us": "1e-6", "ms": "1e-3", "s": "1", "min": "60", "h": "3600"}
_BITS = {"bit": "1", "kbit": "1e3", "Mbit": "1e6", "Gbit": "1e9", "Tbit": "1e12"}
_BYTES = {"B": "1", "kB": "1e3", "MB": "1e6", "GB": "1e9", "TB": "1e12"}
_BINARY = {"KiB": "1024", "MiB": "1048576", "GiB": "1073741824", "TiB": "1099511627776"}
_BINARY_BITS = {unit.replace("B", "bit"): factor for unit, factor in _BINARY.items()}
_WATTS = {"mW": "1e-3", "W": "1", "kW": "1e3", "MW": "1e6"}
_JOULES = {"J": "1", "mJ": "1e-3", "uJ": "1e-6", "nJ": "1e-9", "kJ": "1e3", "MJ": "1e6", "Wh": "3600", "kWh": "3.6e6"}
_BINARY_PREFIXES = {unit[:2] for unit in _BINARY}
_ALIASES = {
    "second": "s", "seconds": "s", "sec": "s", "minute": "min", "minutes": "min", "hour": "h", "hours": "h",
    "millisecond": "ms", "milliseconds": "ms", "microsecond": "us", "microseconds": "us",
    "\u00b5s": "us", "\u03bcs": "us",  # the micro sign and the Greek letter
    "bits": "bit", "byte": "B", "bytes": "B",
    "bps": "bit/s", "kbps": "kbit/s", "Mbps": "Mbit/s", "Gbps": "Gbit/s", "Tbps": "Tbit/s",
    "secs": "s", "mins": "min", "hr": "h", "hrs": "h",
    "msec": "ms", "msecs": "ms", "usec": "us", "usecs": "us", "nsec": "ns", "nsecs": "ns",
    "nanosecond": "ns", "nanoseconds": "ns", "\u00b5sec": "us", "\u03bcsec": "us",
    "pct": "%", "per cent": "%",
    "watt": "W", "watts": "W", "Watt": "W", "Watts": "W",
}  # fmt: skip


def _add_aliases(factors: Mapping[str, str | Decimal]) -> dict[str, Decimal]:
    units = {unit: Decimal(factor) for unit, factor in factors.items()}
    return units | {name: units[unit] for name, unit in _ALIASES.items() if unit in units}


def _make_sizes(byte: str) -> dict[str, Decimal]:
    """Return the conversion factor of each size unit, given the factor of one byte."""
    bits = {unit: Decimal(factor) * Decimal(byte) / 8 for unit, factor in (_BITS | _BINARY_BITS).items()}
    return _add_aliases(bits | {unit: Decimal(factor) * Decimal(byte) for unit, factor in (_BYTES | _BINARY).items()})


class NegativeQuantityError(ValueError):
    """Quantity with a valid unit but a negative value."""


@dataclass(frozen=True)
class Quantity:
    """Physical dimension and its units."""

    name: str
    units: dict[str, Decimal]
    """Conversion factor from each accepted unit to the base unit."""
    example: str
    scale: tuple[tuple[str, str], ...]
    """Output units and their factors, in ascending order."""


RATE = Quantity(
    "data rate", _add_aliases({f"{size}/s": factor for size, factor in _make_sizes(byte="8").items()}),
    "100 Mbit/s", tuple((f"{name}/s", factor) for name, factor in _BITS.items()),
)  # fmt: skip
DURATION = Quantity("duration", _add_aliases(_TIMES), "20 ms", tuple(_TIMES.items())[:4])
SIZE = Quantity("size", _make_sizes(byte="1"), "64 kB", tuple(_BYTES.items()))
PERCENTAGE = Quantity("percentage", _add_aliases({"%": "0.01", "percent": "0.01"}), "80%", (("%", "0.01"),))
POWER = Quantity("power", _add_aliases(_WATTS), "10 W", tuple(_WATTS.items()))
ENERGY_PER_BYTE = Quantity(
    "per-byte energy",
    {
        f"{energy}/{size}": Decimal(joules) / Decimal(factor) * (8 if size in _BITS else 1)
        for energy, joules in _JOULES.items()
        for size, factor in (_BYTES | _BITS).items()
    },
    "5 J/MB", (("J/MB", "1e-6"),),
)  # fmt: skip
_FLOPS = {"": "1", "k": "1e3", "M": "1e6", "G": "1e9", "T": "1e12", "P": "1e15", "E": "1e18"}
FLOP_RATE = Quantity(
    "device throughput",
    {prefix + unit: Decimal(factor) for unit in ("FLOP/s", "FLOPS", "FLOPs") for prefix, factor in _FLOPS.items()},
    "10 TFLOP/s", tuple((f"{prefix}FLOP/s", factor) for prefix, factor in _FLOPS.items()),
)  # fmt: skip
QUANTITIES = (RATE, DURATION, SIZE, PERCENTAGE, POWER, ENERGY_PER_BYTE, FLOP_RATE)

# Limit the exponent to bound the cost of decimal arithmetic.
_QUANTITY = re.compile(r"([-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d{1,3})?)\s*([^\d\s].*)?")
_WITH_COMMA = re.compile(r"([-+]?\d[\d., ']*,\d[\d., ']*?)\s*([^\d\s.,'].*)?")


def parse_quantity(text: Any, kind: Quantity) -> float:
    """Parse a quantity and convert it to the base unit of `kind`.

    Raises:
        ValueError: If the value is malformed or out of range, or its unit is missing, mismatched or ambiguous.
    """
    if isinstance(text, (int, float)) and not isinstance(text, bool):
        raise ValueError(_format_missing_unit(str(text), kind))
    stripped = text.strip() if isinstance(text, str) else ""
    if match := _WITH_COMMA.fullmatch(stripped):
        stripped = f"{_parse_comma_number(match[1])} {match[2] or ''}"
    match = _QUANTITY.fullmatch(stripped)
    if match is None:
        raise value_error(_describe(kind), text)
    number, unit = match[1], normalise_unit(re.sub(r"\s*/\s*", "/", match[2] or "").strip())
    if not unit:
        raise ValueError(_format_missing_unit(number, kind))
    if kind is RATE and unit.endswith("bit"):  # `tc` notation, which is unambiguous
        unit += "/s"
    if unit not in kind.units:
        raise ValueError(_format_invalid_unit(text, number, unit, kind))
    return _check_range(text, Decimal(number) * kind.units[unit], kind)


def _parse_comma_number(digits: str) -> Decimal:
    """Parse "12,5" or "1,234.5", but reject "4,750", which is 4.75 or 4750 depending on the locale."""
    first, second = (parse_decimal(digits, separator) for separator in ".,")
    if first != second:
        raise ValueError(f"ambiguous number {quote(digits)}; use {first} or {second}.")
    return first


def format_quantity(value: float, kind: Quantity) -> str:
    """Format a value with a suitable unit. The result round-trips exactly through `parse_quantity`."""
    exact = Decimal(repr(value))
    unit, factor = kind.scale[0]
    for larger, larger_factor in kind.scale[1:]:
        if exact >= Decimal(larger_factor):
            unit, factor = larger, larger_factor
    number = (exact / Decimal(factor)).normalize()
    return f"{number:f} {unit}" if -12 < number.adjusted() < 18 else f"{number} {unit}"


def _check_range(text: str, value: Decimal, kind: Quantity) -> float:
    number = float(value)
    if number < 0:
        raise NegativeQuantityError(f"must not be negative, got {quote(text)}.")
    if not math.isfinite(number):
        raise ValueError(f"{quote(text)} is too large; expected {_describe(kind)}.")
    if kind is RATE and number == 0:
        raise ValueError(f"must be greater than 0, got {quote(text)}.")
    if kind is PERCENTAGE and number > 1:
        raise ValueError(f"must be at most 100%, got {quote(text)}.")
    if kind is SIZE and value != value.to_integral_value():
        raise value_error("an integer number of bytes", text)
    return int(value) if kind is SIZE else number


def _describe(kind: Quantity) -> str:
    return f'a {kind.name} such as "{kind.example}"'


def _format_missing_unit(number: str, kind: Quantity) -> str:
    if kind is PERCENTAGE and re.fullmatch(r"0?\.\d+", number):
        percent = (Decimal(number) * 100).normalize()
        return f'{number} has no unit; did you mean "{percent:f}%" or "{number}%"?'
    return f"{number} has no unit; expected {_describe(kind)}."


def _format_invalid_unit(text: str, number: str, unit: str, kind: Quantity) -> str:
    for other in QUANTITIES:
        if unit in other.units:
            return f"{quote(text)} is a {other.name}; expected {_describe(kind)}."
    candidates = _list_candidates(unit, kind)
    if len(candidates) > 1:
        return f"ambiguous unit in {quote(text)}; use {' or '.join(f'{number} {name}' for name in candidates)}."
    if suggestions := candidates or _suggest_unit(unit, kind):
        return f'unknown unit in {quote(text)}; did you mean "{suggestions[0]}"?'
    return format_expected(_describe(kind), text)


def _list_candidates(unit: str, kind: Quantity) -> list[str]:
    """Return the valid units that `unit` could denote."""
    if kind in (RATE, SIZE):
        return list_unit_candidates(unit, rate=kind is RATE)
    energy, _, size = unit.partition("/")
    sizes = list_unit_candidates(size, rate=False) if kind is ENERGY_PER_BYTE else []
    return [f"{energy}/{name}" for name in sizes if f"{energy}/{name}" in kind.units] or _match_loosely(unit, kind)


def _match_loosely(unit: str, kind: Quantity) -> list[str]:
    """Match a unit ignoring case, and treat the common abbreviation "m" as minutes."""
    if kind is DURATION and unit == "m":
        return ["min"]
    return [_canonicalise(name, kind) for name in kind.units if name.casefold() == unit.casefold()][:1]


def _suggest_unit(unit: str, kind: Quantity) -> list[str]:
    """Suggest a correction for a misspelt unit. Be conservative: a wrong suggestion is worse than none."""
    if len(unit) <= 3 or unit[:2] in _BINARY_PREFIXES or kind is ENERGY_PER_BYTE:
        return []
    names = [name for name in kind.units if len(name) > 3 and name[0].casefold() == unit[0].casefold()]
    names = [name for name in names if name[:2] not in _BINARY_PREFIXES]
    names += [f"{prefix}byte{rate}" for prefix in "kMGT" for rate in ("", "/s")]  # ambiguous: decimal or binary
    matches = difflib.get_close_matches(unit, names, n=1, cutoff=0.8)
    return [_canonicalise(name, kind) for name in matches if name in kind.units]


def _canonicalise(name: str, kind: Quantity) -> str:
    """Return the canonical (first listed) spelling of a unit."""
    return next(unit for unit, factor in kind.units.items() if factor == kind.units[name])


def _build_validator(kind: Quantity) -> PlainValidator:
    return PlainValidator(accepts(kind)(lambda text: parse_quantity(text, kind)))


Rate = Annotated[float, _build_validator(RATE)]
"""Positive data rate in bit/s."""
Duration = Annotated[float, _build_validator(DURATION)]
"""Non-negative duration in seconds."""
Size = Annotated[int, _build_validator(SIZE)]
"""Size in bytes."""
Percent = Annotated[float, _build_validator(PERCENTAGE)]
"""Fraction in [0, 1]."""
Watts = Annotated[float, _build_validator(POWER)]
"""Non-negative power in watts."""
JoulesPerByte = Annotated[float, _build_validator(ENERGY_PER_BYTE)]
"""Non-negative energy in joules per byte."""
