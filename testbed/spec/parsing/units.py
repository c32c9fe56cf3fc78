"""Parse and format quantities with units: "100 Mbit/s", "20 ms", "64 kB", "80 %", "10 W", "5 J/MB".

They become plain numbers: bit/s, seconds, bytes, fractions of one, watts, and joules per byte. A number without a unit
is rejected, and so is a unit of the wrong kind, or an ambiguous one. `kB` is 1000 bytes, `KiB` is 1024. Arithmetic is
decimal, so "10 us" is the float nearest to 0.00001 and not a product of two rounded ones.
"""

from __future__ import annotations

import difflib
import math
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any

from pydantic import PlainValidator

from testbed.spec.parsing.diagnostics import shown
from testbed.spec.parsing.locale_numbers import number as number_of
from testbed.spec.parsing.unit_aliases import data_unit, possible_units

_TIMES = {"ns": "1e-9", "us": "1e-6", "ms": "1e-3", "s": "1", "min": "60", "h": "3600"}
_BITS = {"bit": "1", "kbit": "1e3", "Mbit": "1e6", "Gbit": "1e9", "Tbit": "1e12"}
_BYTES = {"B": "1", "kB": "1e3", "MB": "1e6", "GB": "1e9", "TB": "1e12"}
_BINARY = {"KiB": "1024", "MiB": "1048576", "GiB": "1073741824", "TiB": "1099511627776"}
_BINARY_BITS = {unit.replace("B", "bit"): worth for unit, worth in _BINARY.items()}
_WATTS = {"mW": "1e-3", "W": "1", "kW": "1e3", "MW": "1e6"}
_JOULES = {"J": "1", "mJ": "1e-3", "uJ": "1e-6", "nJ": "1e-9", "kJ": "1e3", "MJ": "1e6", "Wh": "3600", "kWh": "3.6e6"}
_BINARY_SIGNS = {unit[:2] for unit in _BINARY}
_SPELT_OUT = {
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


def _with_spelt_out(units: dict[str, Decimal]) -> dict[str, Decimal]:
    return units | {word: units[unit] for word, unit in _SPELT_OUT.items() if unit in units}


def _sizes(byte: str) -> dict[str, Decimal]:
    """Every unit of size with its value, if a byte counts as `byte`."""
    bits = {unit: Decimal(worth) * Decimal(byte) / 8 for unit, worth in (_BITS | _BINARY_BITS).items()}
    return _with_spelt_out(bits | {unit: Decimal(worth) * Decimal(byte) for unit, worth in (_BYTES | _BINARY).items()})


@dataclass(frozen=True)
class Quantity:
    """A kind of quantity."""

    name: str
    units: dict[str, Decimal]
    """Every accepted unit, and its value in the unit of the plain number."""
    example: str
    scale: tuple[tuple[str, str], ...]
    """Units for output and their values, smallest first."""


RATE = Quantity(
    "rate", _with_spelt_out({f"{size}/s": worth for size, worth in _sizes(byte="8").items()}),
    "100 Mbit/s", tuple((f"{name}/s", worth) for name, worth in _BITS.items()),
)  # fmt: skip
DURATION = Quantity(
    "duration", _with_spelt_out({unit: Decimal(worth) for unit, worth in _TIMES.items()}),
    "20 ms", tuple(_TIMES.items())[:4],
)  # fmt: skip
SIZE = Quantity("size", _sizes(byte="1"), "64 kB", tuple(_BYTES.items()))
SHARE = Quantity(
    "percentage", _with_spelt_out({"%": Decimal("0.01"), "percent": Decimal("0.01")}), "80 %", (("%", "0.01"),)
)
POWER = Quantity(
    "power", _with_spelt_out({unit: Decimal(worth) for unit, worth in _WATTS.items()}),
    "10 W", tuple(_WATTS.items()),
)  # fmt: skip
ENERGY_PER_DATA = Quantity(
    "number of joules per megabyte",
    {
        f"{energy}/{size}": Decimal(joules) / Decimal(worth) * (8 if size in _BITS else 1)
        for energy, joules in _JOULES.items()
        for size, worth in (_BYTES | _BITS).items()
    },
    "5 J/MB", (("J/MB", "1e-6"),),
)  # fmt: skip
_KINDS = (RATE, DURATION, SIZE, SHARE, POWER, ENERGY_PER_DATA)

# The exponent is limited, so that no number stalls the arithmetic.
_WRITTEN = re.compile(r"([-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d{1,3})?)\s*([^\d\s].*)?")
_WITH_COMMA = re.compile(r"([-+]?\d[\d., ']*,\d[\d., ']*?)\s*([^\d\s.,'].*)?")


def parse(text: Any, kind: Quantity) -> float:
    """The quantity as a plain number; ValueError says what to write instead."""
    if isinstance(text, (int, float)) and not isinstance(text, bool):
        raise ValueError(_bare(str(text), kind))
    written = text.strip() if isinstance(text, str) else ""
    if match := _WITH_COMMA.fullmatch(written):
        written = f"{_without_comma(match[1])} {match[2] or ''}"
    match = _WRITTEN.fullmatch(written)
    if match is None:
        raise ValueError(f"{shown(text)} is not a {kind.name}. {_like(kind)}")
    number, unit = match[1], data_unit(re.sub(r"\s*/\s*", "/", match[2] or "").strip())
    if not unit:
        raise ValueError(_bare(number, kind))
    if kind is RATE and unit.endswith("bit"):  # as in `tc`; it can mean nothing else
        unit += "/s"
    if unit not in kind.units:
        raise ValueError(_wrong_unit(text, number, unit, kind))
    return _checked(text, Decimal(number) * kind.units[unit], kind)


def _without_comma(digits: str) -> Decimal:
    """The number in "12,5" or "1,234.5"; ValueError for "4,750", which means 4.75 to some and 4750 to others."""
    first, second = (number_of(digits, sign) for sign in ".,")
    if first != second:
        raise ValueError(f"{shown(digits)} may mean {first} or {second}; write one of these.")
    return first


def format_quantity(value: float, kind: Quantity) -> str:
    """The quantity with a suitable unit. `parse` returns exactly the same number."""
    exact = Decimal(repr(value))
    unit, worth = kind.scale[0]
    for larger, larger_worth in kind.scale[1:]:
        if exact >= Decimal(larger_worth):
            unit, worth = larger, larger_worth
    number = (exact / Decimal(worth)).normalize()
    return f"{number:f} {unit}" if -12 < number.adjusted() < 18 else f"{number} {unit}"


def _checked(text: str, value: Decimal, kind: Quantity) -> float:
    number = float(value)
    if number < 0:
        raise ValueError(f"{shown(text)} is negative. {_like(kind)}")
    if not math.isfinite(number):
        raise ValueError(f"{shown(text)} is too large for a {kind.name}. {_like(kind)}")
    if kind is RATE and number == 0:
        raise ValueError(f"{shown(text)} is not a usable rate; it must be more than 0. {_like(kind)}")
    if kind is SHARE and number > 1:
        raise ValueError(f"{shown(text)} is more than 100 %; write 0 % to 100 %.")
    if kind is SIZE:
        if value != value.to_integral_value():
            raise ValueError(f"{shown(text)} is not a whole number of bytes. {_like(kind)}")
        return int(value)
    return number


def _like(kind: Quantity) -> str:
    return f'Write it like "{kind.example}".'


def _bare(number: str, kind: Quantity) -> str:
    if kind is SHARE and re.fullmatch(r"0?\.\d+", number):
        percent = (Decimal(number) * 100).normalize()
        return f'{number} has no unit. Write "{percent:f} %" for that fraction of one, or "{number} %".'
    return f"{number} has no unit, so it is not a {kind.name}. {_like(kind)}"


def _wrong_unit(text: str, number: str, unit: str, kind: Quantity) -> str:
    for other in _KINDS:
        if unit in other.units:
            return f"{shown(text)} is a {other.name}, not a {kind.name}. {_like(kind)}"
    meant = _meanings(unit, kind)
    if len(meant) > 1:
        return f"{shown(text)} may mean {' or '.join(f'{number} {one}' for one in meant)}; write one of these."
    if guess := meant or _misspelt(unit, kind):
        remedy = f'did you mean "{guess[0]}"? Write it like "{number} {guess[0]}".'
        return f"{shown(text)} is not a {kind.name}; {remedy}"
    return f"{shown(text)} is not a {kind.name}. {_like(kind)}"


def _meanings(unit: str, kind: Quantity) -> list[str]:
    """The units that this one may stand for; several if it is ambiguous."""
    if kind in (RATE, SIZE):
        return possible_units(unit, rate=kind is RATE)
    energy, _, size = unit.partition("/")
    per_data = [f"{energy}/{one}" for one in possible_units(size, rate=False)] if kind is ENERGY_PER_DATA else []
    return [one for one in per_data if one in kind.units] or _alike(unit, kind)


def _alike(unit: str, kind: Quantity) -> list[str]:
    """The unit that differs from this one only in case, or "min" for the "m" of many programs."""
    if kind is DURATION and unit == "m":
        return ["min"]
    return [_usual(word, kind) for word in kind.units if word.casefold() == unit.casefold()][:1]


def _misspelt(unit: str, kind: Quantity) -> list[str]:
    """The unit that was probably meant, if no other is as close: a wrong guess would be worse than none."""
    if len(unit) <= 3 or unit[:2] in _BINARY_SIGNS or kind is ENERGY_PER_DATA:
        return []
    words = [word for word in kind.units if len(word) > 3 and word[0].casefold() == unit[0].casefold()]
    words = [word for word in words if word[:2] not in _BINARY_SIGNS]
    words += [f"{sign}byte{rate}" for sign in "kMGT" for rate in ("", "/s")]  # of 1000 bytes, or of 1024
    close = difflib.get_close_matches(unit, words, n=1, cutoff=0.8)
    return [_usual(word, kind) for word in close if word in kind.units]


def _usual(word: str, kind: Quantity) -> str:
    """The usual spelling of that unit, which is the first one."""
    return next(unit for unit, worth in kind.units.items() if worth == kind.units[word])


def _rate(text: Any) -> float:
    return parse(text, RATE)


def _duration(text: Any) -> float:
    return parse(text, DURATION)


def _size(text: Any) -> int:
    return int(parse(text, SIZE))


def _share(text: Any) -> float:
    return parse(text, SHARE)


def _power(text: Any) -> float:
    return parse(text, POWER)


def _energy_per_data(text: Any) -> float:
    return parse(text, ENERGY_PER_DATA)


Rate = Annotated[float, PlainValidator(_rate)]
"""bit/s, more than 0."""
Duration = Annotated[float, PlainValidator(_duration)]
"""seconds, 0 or more."""
Size = Annotated[int, PlainValidator(_size)]
"""bytes."""
Percent = Annotated[float, PlainValidator(_share)]
"""a fraction, 0 to 1."""
Watts = Annotated[float, PlainValidator(_power)]
"""0 or more."""
JoulesPerByte = Annotated[float, PlainValidator(_energy_per_data)]
"""0 or more."""
