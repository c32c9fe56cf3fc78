"""Text and tables for the bandwidth required to reach a given compute utilisation."""

from __future__ import annotations

import math
from collections.abc import Sequence

from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.link_speed import SHARES, SpeedCurve
from testbed.analysis.text.caption import unit_of
from testbed.analysis.text.formatting import format_markdown_table

TABLE = "link_speed.md"
"""Name of the table file in a sweep's directory."""
FORMULA = "formula"
"""Label of the rows predicted from bytes / bandwidth alone."""
MEASURED = "measured"
"""Label of the measured rows when bandwidth is the only axis."""
NEVER = "-"
TYPICAL = 0.9
"""Compute utilisation reported in the headline."""


def speed(rate: float) -> str:
    """Format a bandwidth to two significant digits: "1.2 Gbit/s", "580 Mbit/s"."""
    rounded = float(f"{rate:.2g}")
    size, unit = unit_of(rounded)
    return f"{rounded / size:g} {unit}"


def _format_required(curve: SpeedCurve, fraction: float) -> str:
    """Format the required bandwidth and its interval over seeds: "1.2 Gbit/s (950 Mbit/s to 1.3 Gbit/s)"."""
    estimate = curve.needed(fraction)
    low, high = (_format_bounded(curve, end) for end in curve.needed_between(fraction))
    interval = "" if low == high else f" ({low.removesuffix(high[high.rindex(' ') :])} to {high})"
    return (NEVER if math.isinf(estimate) else _format_bounded(curve, estimate)) + interval


def _format_bounded(curve: SpeedCurve, rate: float) -> str:
    """Format a bandwidth, or a bound such as "< 50 Mbit/s" if it is outside the measured range."""
    if math.isinf(rate):
        return f"> {speed(curve.points[-1].rate)}"
    return speed(rate) if rate else f"< {speed(curve.points[0].rate)}"


def place(curve: SpeedCurve) -> str:
    """Format the axis values of a curve, such as "100 ms, bbr"."""
    return ", ".join(curve.where.values())


def speeds_in_words(curves: Sequence[SpeedCurve]) -> str:
    """Report the bandwidth that the least demanding algorithm requires in each combination."""
    best = min(curves, key=lambda curve: (curve.needed(TYPICAL), curve.by_formula(TYPICAL))).algorithm
    required = [(curve, curve.needed(TYPICAL)) for curve in curves if curve.algorithm == best]
    in_range = [
        f"{_format_bounded(curve, rate)}{_format_suffix(curve)}" for curve, rate in required if 0 < rate < math.inf
    ]
    below_range = [f"{speed(curve.points[0].rate)}{_format_suffix(curve)}" for curve, rate in required if not rate]
    above_range = [place(curve) or "these links" for curve, rate in required if math.isinf(rate)]
    goal = f"{TYPICAL:.0%} compute utilisation"
    fastest = speed(max(point.rate for curve, _ in required for point in curve.points))
    if not in_range and not below_range:
        return f"No algorithm reaches {goal} at up to {fastest}."
    suffix = f"; {fastest} is not enough with {', or '.join(above_range)}" if above_range else ""
    clauses = [
        f"{prefix} {', '.join(rates)}" for prefix, rates in (("at", in_range), ("even at", below_range)) if rates
    ]
    return f"{best} reaches {goal} {', and '.join(clauses)}{suffix}."


def _format_suffix(curve: SpeedCurve) -> str:
    return f" ({place(curve)})" if curve.where else ""


def needed_speeds(curves: Sequence[SpeedCurve]) -> list[list[str]]:
    """Return the header row, followed by the predicted and measured bandwidths of each algorithm."""
    axes = list(curves[0].where) or ["bandwidth"]
    rows = [["algorithm", *axes, *(f"{fraction:.0%}" for fraction in SHARES)]]
    for label in dict.fromkeys(curve.algorithm for curve in curves):
        group = [curve for curve in curves if curve.algorithm == label]
        rows.append(
            [label, FORMULA, *[""] * len(axes[1:]), *(speed(group[0].by_formula(fraction)) for fraction in SHARES)]
        )
        for curve in group:
            values = curve.where.values() or [MEASURED]
            rows.append(["", *values, *(_format_required(curve, fraction) for fraction in SHARES)])
    return rows


def speed_notes(curves: Sequence[SpeedCurve]) -> list[str]:
    """Return the footnotes of the bandwidth table."""
    rates = sorted({point.rate for curve in curves for point in curve.points})
    seeds = max(len(point.paces) for curve in curves for point in curve.points)
    return [
        f"Measured at {', '.join(map(speed, rates))}, and interpolated.",
        f'"{NEVER}": not reached at the highest bandwidth.',
        "Formula: step time and bytes / bandwidth only, ignoring latency and packet loss.",
        *[f"In parentheses: {interval_name(seeds)}."] * (seeds > 1),
    ]


def speeds_in_markdown(curves: Sequence[SpeedCurve]) -> str:
    """Format the bandwidth table and its footnotes as Markdown."""
    headings, *rows = needed_speeds(curves)
    return f"{format_markdown_table(headings, rows)}\n{' '.join(speed_notes(curves))}\n"
