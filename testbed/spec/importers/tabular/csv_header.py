"""Parsing of CSV column headings into a name and an optional unit.

"RTT (ms)", "rtt_ms", "RTT [ms]", "RTT in ms" and "Rtt Ms" all give the name "rtt" and the unit "ms". "mbit_per_s" gives
an empty name.
"""

import re
import unicodedata
from dataclasses import dataclass

from testbed.spec.parsing.unit_aliases import normalise_unit
from testbed.spec.parsing.units import DURATION, RATE

_IN_BRACKETS = re.compile(r"(.*?)\s*[(\[]\s*([^()\[\]]+?)\s*[)\]]")
_PER = re.compile(r"[\s_]+per[\s_]+|(?<=bit)[\s_]+(?=s$)", re.IGNORECASE)
_LOWERCASE_UNITS = {"kbps": "kbit/s", "mbps": "Mbit/s", "gbps": "Gbit/s"}
"""Units in machine-generated headings, in all lower or all upper case. Only `tc` interprets these as bytes."""
_SEPARATOR = re.compile(r"[\s_,]+")
_TRAILING_IN = re.compile(r"[\s_,]+in$", re.IGNORECASE)


@dataclass(frozen=True)
class Heading:
    """Normalised column name (lower case, space-separated) and unit; either may be empty."""

    name: str
    unit: str


def parse_heading(cell: str) -> Heading:
    """Split a heading into name and unit. Bracketed units are validated later, by `Table.parse_cell`."""
    text = _PER.sub("/", unicodedata.normalize("NFKC", cell))  # NFKC also converts full-width CJK brackets
    if match := _IN_BRACKETS.fullmatch(text):
        return Heading(_normalise_name(match[1]), _match_unit(match[2]) or match[2])
    for end, start in [(0, 0), *(gap.span() for gap in _SEPARATOR.finditer(text))]:
        name = _TRAILING_IN.sub("", text[:end])
        unit = _match_unit(text[start:])
        if unit and (unit != "min" or name != text[:end]):  # "rtt_min" is a minimum, "time in min" is in minutes
            return Heading(_normalise_name(name), unit)
    return Heading(_normalise_name(text), "")


def _normalise_name(name: str) -> str:
    return _SEPARATOR.sub(" ", name).strip().casefold()


def _match_unit(word: str) -> str:
    """Return the canonical spelling of a unit, or an empty string. Time units are case-insensitive."""
    unit = normalise_unit(word)
    if unit in RATE.units or unit in DURATION.units:
        return unit
    times = (unit for unit in DURATION.units if unit.casefold() == word.casefold())
    return next(times, _LOWERCASE_UNITS.get(word.lower() if word.isupper() else word, ""))
