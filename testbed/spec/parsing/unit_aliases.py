"""Normalisation of the data units used by common networking tools.

`tc` accepts "100mbit", `iperf` prints "941 Mbits/sec" and `ethtool` prints "1000Mb/s". Some spellings are ambiguous:
"mbps" usually means megabits but means megabytes in `tc`, and `iperf` uses KBytes for 1024 bytes.
"""

import re

_PER_SECOND = re.compile(r"\s*(?:/|\bper\b)\s*(?:s|secs?|seconds?)\b")
_LONG_FORM = re.compile(
    r"(?:(?P<long>kilo|mega|giga|tera)|(?P<binary>[kmgt]i|kibi|mebi|gibi|tebi)|(?P<short>[kmgt]))?"
    r"(?P<base>bit|byte|octet)s?(?P<rate>/s|ps)?",
    re.IGNORECASE,
)
"""Unit with "bit" or "byte" spelt out, which makes case irrelevant."""
_SYMBOL = re.compile(r"(K(?=b)|[kMGT]|[KMGT]i)?([bB])(?:/s|ps)")
"""Case-sensitive unit symbol; "K" is also accepted for kilobits."""
_AMBIGUOUS = re.compile(r"([kmgt]?)(i?)(b|bytes?|)(/s|ps|)", re.IGNORECASE)
_PREFIXES = {"": "", "k": "k", "m": "M", "g": "G", "t": "T"}


def normalise_unit(text: str) -> str:
    """Return the canonical spelling of an unambiguous unit, such as Mbit/s or kB.

    Other units are returned unchanged, except that "per second" becomes "/s".
    """
    unit = _PER_SECOND.sub("/s", text)
    if match := _SYMBOL.fullmatch(unit):
        prefix = (match[1] or "").replace("K", "K" if "i" in match[0] else "k")
        return f"{prefix}{'bit' if match[2] == 'b' else 'B'}/s"
    match = _LONG_FORM.fullmatch(unit)
    if match is None or (match["short"] and match["base"].lower() != "bit"):
        return unit
    return _get_prefix(match) + ("bit" if match["base"].lower() == "bit" else "B") + ("/s" if match["rate"] else "")


def list_unit_candidates(unit: str, rate: bool) -> list[str]:
    """Return the possible meanings of an ambiguous unit, as a data rate if `rate` is true and otherwise as a size."""
    match = _AMBIGUOUS.fullmatch(unit)
    if match is None or not unit:
        return []
    letter, binary, base, suffix = match.groups()
    prefix = _PREFIXES[letter.lower()] + ("i" if binary else "")
    prefix = prefix.replace("ki", "Ki")
    byte_units = [f"{prefix}B"]
    if prefix == "k" or (len(base) > 1 and prefix in ("M", "G", "T")):
        byte_units.append(f"{prefix.upper()}iB")
    is_bytes = len(base) > 1 or (base == "B" and suffix in ("", "/s", "ps"))
    if is_bytes or not (rate or base):
        candidates = byte_units
    elif base == "b" and rate and letter in ("", "k", "K", "M", "G", "T"):
        candidates = [f"{prefix}bit"]
    else:
        candidates = [f"{prefix}bit", *byte_units]
    return [f"{name}/s" if rate else name for name in candidates]


def _get_prefix(match: re.Match[str]) -> str:
    if match["binary"]:
        return f"{match['binary'][0].upper()}i"
    return _PREFIXES[(match["long"] or match["short"] or "")[:1].lower()]
