"""Column headings of a table: a name and perhaps a unit, as people and programs write them.

"RTT (ms)", "rtt_ms", "RTT [ms]", "RTT in ms" and "Rtt Ms" are all a column "rtt" in "ms"; "mbit_per_s" has no name.
"""

from __future__ import annotations

import re
import unicodedata
from dataclasses import dataclass

from testbed.spec.parsing.unit_aliases import data_unit
from testbed.spec.parsing.units import DURATION, RATE

_IN_BRACKETS = re.compile(r"(.*?)\s*[(\[]\s*([^()\[\]]+?)\s*[)\]]")
_PER = re.compile(r"[\s_]+per[\s_]+|(?<=bit)[\s_]+(?=s$)", re.IGNORECASE)
_SMALL = {"kbps": "kbit/s", "mbps": "Mbit/s", "gbps": "Gbit/s"}
"""Units in the lower case of a program's columns; only `tc` reads these as bytes."""
_GAP = re.compile(r"[\s_,]+")
_IN = re.compile(r"[\s_,]+in$", re.IGNORECASE)


@dataclass(frozen=True)
class Heading:
    """A column's name in lower case, its words separated by spaces, and its unit; either may be empty."""

    name: str
    unit: str


def heading(cell: str) -> Heading:
    """Split a heading into name and unit. A unit in brackets is not checked here but by `Table.quantity`."""
    text = _PER.sub("/", unicodedata.normalize("NFKC", cell))  # also full-width brackets, as in Chinese and Japanese
    if match := _IN_BRACKETS.fullmatch(text):
        return Heading(_plain(match[1]), _unit(match[2]) or match[2])
    for end, start in [(0, 0), *(gap.span() for gap in _GAP.finditer(text))]:
        name = _IN.sub("", text[:end])
        unit = _unit(text[start:])
        if unit and (unit != "min" or name != text[:end]):  # "rtt_min" is a minimum, "time in min" is in minutes
            return Heading(_plain(name), unit)
    return Heading(_plain(text), "")


def _plain(name: str) -> str:
    return _GAP.sub(" ", name).strip().casefold()


def _unit(word: str) -> str:
    """The unit as `testbed.spec.parsing.units` spells it, ignoring case for times; empty if the word is not a unit."""
    unit = data_unit(word)
    if unit in RATE.units or unit in DURATION.units:
        return unit
    times = (unit for unit in DURATION.units if unit.casefold() == word.casefold())
    return next(times, _SMALL.get(word, ""))
