"""Recognition of the quantity, statistic and unit in a column heading, such as "avg_rtt_ms" or "DL (kbit/s)".

If a quantity has several statistics, the order of preference is the mean, the median, the plain value and the minimum.
"""

import re
from dataclasses import dataclass
from functools import cached_property

from testbed.spec.importers.tabular.csv_header import parse_heading
from testbed.spec.parsing.unit_aliases import list_unit_candidates
from testbed.spec.parsing.units import DURATION, RATE

RATES = ("bandwidth", "up", "down")
DELAYS = ("rtt", "delay")
LATENCY = "latency"
"""A delay whose heading does not say whether it is one-way or round-trip."""

_WORD = re.compile(r"[A-Z]{2,}s?(?![a-z])|[pP]\d+|[A-Z]?[^\W\d_A-Z]+|[A-Z]|\d+|%")
_CAMEL_CASE = re.compile(r"(?<=[a-z]{2})(?=[A-Z])|(?<=[A-Z]{2})(?=[A-Z][a-z]{2})|[.-]")
_STATISTIC = r"(?:avg|mean|min|max|median|m?dev|stdev)?"
_PATTERNS = {
    "loss": re.compile(r"\b(?:packet|pkt|ping)?(?:loss|lost|plr)(?:rate|pct)?\b|\bdrop (?:rate|prob)"),
    "jitter": re.compile(r"jitter|\bi?pdv\b"),
    "rtt": re.compile(rf"\b{_STATISTIC}(?:s?rtt|ping(?:{_STATISTIC}|s|time)\b)|\bround ?trip"),
    "one way": re.compile(r"\bowd\b|\bone ?way"),
    LATENCY: re.compile(r"latenc"),
    "delay": re.compile(r"delay"),
    "distance": re.compile(r"\b(?:dist|distance|length|km)\b"),
}
"""Pattern of each quantity other than the rates, in order of precedence."""
_RATE = re.compile(r"\b(?:bit|data)?rate\b|bandwidth|throughput|goodput|capacity|speed|\b(?:bw|tput|thpt|thr?p?t?)\b")
_DIRECTIONS = {
    "up": re.compile(r"\b(?:up|ul|tx|up(?:load|link|stream)|bandwidthup)\b"),
    "down": re.compile(r"\b(?:down|dl|rx|down(?:load|link|stream)|bandwidthdown)\b"),
}
_SPREAD = re.compile(r"(?:\b|ping|rtt)(?:m?dev|std|stdd?ev|sd|var|variance|deviation|iqr|count|id|unit|units)\b|rttvar")
_STATISTICS = (
    r"avg|average|mean",
    r"median|\bp50\b",
    r"^(?!.*(?:min|max|\bp\d|best|worst|peak|\blow\b|\bhigh\b))",
    r"min|best|\blow\b",
)
"""Patterns of the statistics in order of preference. The third matches a plain value."""
_PERCENT = {"%", "pct", "percent", "percentage", "perc"}
_FRACTION = {"fraction", "frac", "ratio", "probability", "prob"}


@dataclass(frozen=True)
class Column:
    """A column of a table."""

    index: int
    heading: str
    """Text in the header; empty if there is none."""

    @property
    def reference(self) -> str | int:
        """Value that selects this column in the `columns` key."""
        return self.heading or self.index + 1

    @cached_property
    def name(self) -> str:
        """The heading as lower-case words, such as "avg rtt ms" for "AvgRTT_ms"."""
        return " ".join(_WORD.findall(self.heading)).casefold()

    @cached_property
    def unit(self) -> str:
        """Unit of time, rate or loss in the heading; empty if there is none."""
        for text in (self.heading, _CAMEL_CASE.sub(" ", self.heading)):
            unit = parse_heading(text).unit
            is_minimum = unit == "min" and any(pattern.search(self.name) for pattern in _PATTERNS.values())
            if (unit in DURATION.units and not is_minimum) or is_rate_unit(unit):
                return unit
            if f"{unit}/s" in RATE.units and unit.endswith("bit") and _RATE.search(self.name):
                return unit
        words = set(self.name.split())
        return "%" if words & _PERCENT else "fraction" if words & _FRACTION else "km" if "km" in words else ""

    @cached_property
    def quantity(self) -> str:
        """The quantity that the heading names, or an empty string."""
        direction = next((name for name, pattern in _DIRECTIONS.items() if pattern.search(self.name)), "")
        if is_rate_unit(self.unit):
            return direction or "bandwidth"
        if _SPREAD.search(self.name):
            return ""
        for quantity, pattern in _PATTERNS.items():
            if pattern.search(self.name):
                units = {"loss": ("%", "fraction"), "distance": ("km",)}.get(quantity, DURATION.units)
                return quantity.replace("one way", "delay") if not self.unit or self.unit in units else ""
        is_rate = _RATE.search(self.name) or (
            direction and len(_WORD.findall(re.split(r"[(\[]", self.heading)[0])) == 1
        )
        return direction or "bandwidth" if is_rate and (not self.unit or self.unit.endswith("bit")) else ""

    @property
    def rank(self) -> tuple[bool, int]:
        """Sort key among the columns of one quantity: those with a unit first, then means before extremes."""
        matches = (rank for rank, pattern in enumerate(_STATISTICS) if re.search(pattern, self.name))
        return not self.unit, next(matches, len(_STATISTICS))


def is_rate_unit(unit: str) -> bool:
    """Return whether `unit` is a data rate. Ambiguous units such as "KB/s" match, and are reported when used."""
    return unit in RATE.units or ("/" in unit and bool(list_unit_candidates(unit, rate=True)))
