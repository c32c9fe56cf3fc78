"""How fast links have to be, in words and as a table."""

from __future__ import annotations

import math
from collections.abc import Sequence

from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.link_speed import SHARES, SpeedCurve
from testbed.analysis.text.caption import unit_of

TABLE = "link_speed.md"
"""The file with the table, in a sweep's folder."""
FORMULA = "formula"
"""names the rows with what bytes / speed alone would ask for."""
MEASURED = "measured"
"""names the other rows, where only the speed varies."""
NEVER = "-"
TYPICAL = 0.9
"""the share of time computing that the sentence is about."""


def speed(rate: float) -> str:
    """Format a rate with two digits: "1.2 Gbit/s", "580 Mbit/s"."""
    rounded = float(f"{rate:.2g}")
    size, unit = unit_of(rounded)
    return f"{rounded / size:g} {unit}"


def _needed(curve: SpeedCurve, share: float) -> str:
    """Name the speed that is needed, and its interval where seeds differ: "1.2 Gbit/s (950 Mbit/s to 1.3 Gbit/s)"."""
    middle = curve.needed(share)
    low, high = (_bound(curve, end) for end in curve.needed_between(share))
    between = "" if low == high else f" ({low.removesuffix(high[high.rindex(' ') :])} to {high})"
    return (NEVER if math.isinf(middle) else _bound(curve, middle)) + between


def _bound(curve: SpeedCurve, rate: float) -> str:
    """Format a speed; beyond the measured ones it is "< 50 Mbit/s" or "> 100 Gbit/s"."""
    if math.isinf(rate):
        return f"> {speed(curve.points[-1].rate)}"
    return speed(rate) if rate else f"< {speed(curve.points[0].rate)}"


def place(curve: SpeedCurve) -> str:
    """Name the combination of a curve by its values alone: "100 ms, bbr"."""
    return ", ".join(curve.where.values())


def speeds_in_words(curves: Sequence[SpeedCurve]) -> str:
    """Say what the algorithm that gets by with the slowest links needs where, to compute for most of the time."""
    frugal = min(curves, key=lambda curve: (curve.needed(TYPICAL), curve.by_formula(TYPICAL))).algorithm
    mine = [(curve, curve.needed(TYPICAL)) for curve in curves if curve.algorithm == frugal]
    reached = [f"{_bound(curve, rate)}{_brackets(curve)}" for curve, rate in mine if 0 < rate < math.inf]
    always = [f"{speed(curve.points[0].rate)}{_brackets(curve)}" for curve, rate in mine if not rate]
    never = [place(curve) or "these links" for curve, rate in mine if math.isinf(rate)]
    who = f"Workers compute for {TYPICAL:.0%} of their time".replace("%", " %")
    fastest = speed(max(point.rate for curve, _ in mine for point in curve.points))
    if not reached and not always:
        return f"{who} on no links of up to {fastest} with any algorithm."
    failing = f"; not even on {fastest} with {', or '.join(never)}" if never else ""
    enough = f"from {', '.join(reached)} on" if reached else ""
    if always:
        enough += f"{', and ' if reached else ''}even on {', '.join(always)}"
    return f"{who} with {frugal} {enough}{failing}."


def _brackets(curve: SpeedCurve) -> str:
    return f" ({place(curve)})" if curve.where else ""


def needed_speeds(curves: Sequence[SpeedCurve]) -> list[list[str]]:
    """Return the table as text, headings first: the formula's speeds for each algorithm, then the measured ones."""
    axes = list(curves[0].where) or ["speed"]
    rows = [["algorithm", *axes, *(f"{share:.0%}".replace("%", " %") for share in SHARES)]]
    for label in dict.fromkeys(curve.algorithm for curve in curves):
        mine = [curve for curve in curves if curve.algorithm == label]
        rows.append([label, FORMULA, *[""] * len(axes[1:]), *(speed(mine[0].by_formula(share)) for share in SHARES)])
        for curve in mine:
            where = curve.where.values() or [MEASURED]
            rows.append(["", *where, *(_needed(curve, share) for share in SHARES)])
    return rows


def speed_notes(curves: Sequence[SpeedCurve]) -> list[str]:
    """Return what readers of the table have to know."""
    rates = sorted({point.rate for curve in curves for point in curve.points})
    seeds = max(len(point.paces) for curve in curves for point in curve.points)
    return [
        f"Measured at {', '.join(map(speed, rates))}, and interpolated.",
        f'"{NEVER}": not reached on the fastest of these.',
        "Formula: steps and bytes / speed alone, without delay and loss.",
        *[f"In parentheses: {interval_name(seeds)}."] * (seeds > 1),
    ]


def speeds_in_markdown(curves: Sequence[SpeedCurve]) -> str:
    """Return the table with its notes for a page in Markdown."""
    headings, *rows = needed_speeds(curves)
    lines = [headings, ["---"] * len(headings), *rows]
    table = "\n".join(f"| {' | '.join(line)} |" for line in lines)
    return f"{table}\n\n{' '.join(speed_notes(curves))}\n"
