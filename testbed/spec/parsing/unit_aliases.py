"""Units of data as programs and people write them: what a unit means, or what it may mean if it is ambiguous.

Programs differ. `tc` takes "100mbit", `iperf` prints "941 Mbits/sec", `ethtool` "1000Mb/s". To `tc`, "mbps" means
megabytes, to most people megabits; the KBytes of `iperf` have 1024 bytes.
"""

from __future__ import annotations

import re

_PER_SECOND = re.compile(r"\s*(?:/|\bper\b)\s*(?:s|secs?|seconds?)\b")
_WORD = re.compile(
    r"(?:(?P<whole>kilo|mega|giga|tera)|(?P<binary>[kmgt]i|kibi|mebi|gibi|tebi)|(?P<sign>[kmgt]))?"
    r"(?P<what>bit|byte|octet)s?(?P<rate>/s|ps)?",
    re.IGNORECASE,
)
"""A unit with bit or byte spelt out, so that its case does not matter."""
_SIGN = re.compile(r"(K(?=b)|[kMGT]|[KMGT]i)?([bB])(?:/s|ps)")
"""An abbreviation with correct capitals, except for the K of kbit."""
_LETTERS = re.compile(r"([kmgt]?)(i?)(b|bytes?|)(/s|ps|)", re.IGNORECASE)
_SIGNS = {"": "", "k": "k", "m": "M", "g": "G", "t": "T"}


def data_unit(written: str) -> str:
    """The unit as `testbed.spec.parsing.units` spells it, like Mbit/s or kB, if it has a single meaning.

    Any other is returned as it is, except for "per second" and spaces.
    """
    unit = _PER_SECOND.sub("/s", written)
    if match := _SIGN.fullmatch(unit):
        sign = (match[1] or "").replace("K", "K" if "i" in match[0] else "k")
        return f"{sign}{'bit' if match[2] == 'b' else 'B'}/s"
    match = _WORD.fullmatch(unit)
    if match is None or (match["sign"] and match["what"].lower() != "bit"):
        return unit
    return _sign(match) + ("bit" if match["what"].lower() == "bit" else "B") + ("/s" if match["rate"] else "")


def possible_units(unit: str, rate: bool) -> list[str]:
    """What a unit that `data_unit` leaves as it is may mean as a rate, or else as a size; empty if nothing."""
    match = _LETTERS.fullmatch(unit)
    if match is None or not unit:
        return []
    letter, binary, what, per = match.groups()
    sign = _SIGNS[letter.lower()] + ("i" if binary else "")
    sign = sign.replace("ki", "Ki")
    in_bytes = [f"{sign}B"]
    if sign == "k" or (len(what) > 1 and sign in ("M", "G", "T")):
        in_bytes.append(f"{sign.upper()}iB")
    certain = len(what) > 1 or (what == "B" and per in ("", "/s", "ps"))
    if certain or not (rate or what):
        meanings = in_bytes
    elif what == "b" and rate and letter in ("", "k", "K", "M", "G", "T"):
        meanings = [f"{sign}bit"]
    else:
        meanings = [f"{sign}bit", *in_bytes]
    return [f"{meaning}/s" if rate else meaning for meaning in meanings]


def _sign(match: re.Match[str]) -> str:
    if match["binary"]:
        return f"{match['binary'][0].upper()}i"
    return _SIGNS[(match["whole"] or match["sign"] or "")[:1].lower()]
