"""Text and tables for the bandwidth required to reach a given compute utilisation."""

import math
from collections.abc import Sequence

from testbed.analysis.measures.algorithm_summary import describe_interval
from testbed.analysis.measures.cost.link_speed import UTILISATION_LEVELS, BandwidthCurve
from testbed.analysis.text.environment import choose_rate_unit
from testbed.analysis.text.formatting import format_text_table

TABLE_FILE = "link_speed.md"
"""Name of the table file in a sweep's directory."""
FORMULA = "formula"
"""Label of the rows predicted from bytes / bandwidth alone."""
MEASURED = "measured"
"""Label of the measured rows when bandwidth is the only axis."""
NOT_REACHED = "-"
HEADLINE_UTILISATION = 0.9
"""Compute utilisation reported in the headline."""


def format_bandwidth(rate: float) -> str:
    """Format a bandwidth to two significant digits: "1.2 Gbit/s", "580 Mbit/s"."""
    rounded = float(f"{rate:.2g}")
    size, unit = choose_rate_unit(rounded)
    return f"{rounded / size:g} {unit}"


def _format_required(curve: BandwidthCurve, fraction: float) -> str:
    """Format the required bandwidth and its interval over seeds: "1.2 Gbit/s (950 Mbit/s to 1.3 Gbit/s)"."""
    estimate = curve.required_bandwidth(fraction)
    low, high = (_format_bounded(curve, end) for end in curve.bandwidth_interval(fraction))
    interval = "" if low == high else f" ({low.removesuffix(high[high.rindex(' ') :])} to {high})"
    return (NOT_REACHED if math.isinf(estimate) else _format_bounded(curve, estimate)) + interval


def _format_bounded(curve: BandwidthCurve, rate: float) -> str:
    """Format a bandwidth, or a bound such as "< 50 Mbit/s" if it is outside the measured range."""
    if math.isinf(rate):
        return f"> {format_bandwidth(curve.points[-1].rate)}"
    return format_bandwidth(rate) if rate else f"< {format_bandwidth(curve.points[0].rate)}"


def format_axis_values(curve: BandwidthCurve) -> str:
    """Format the axis values of a curve, such as "100 ms, bbr"."""
    return ", ".join(curve.axis_values.values())


def format_bandwidth_headline(curves: Sequence[BandwidthCurve]) -> str:
    """Report the bandwidth that the least demanding algorithm requires in each configuration."""
    level = HEADLINE_UTILISATION
    best = min(curves, key=lambda curve: (curve.required_bandwidth(level), curve.ideal_bandwidth(level))).algorithm
    required = [(curve, curve.required_bandwidth(level)) for curve in curves if curve.algorithm == best]
    in_range = [_format_with_axes(rate, curve) for curve, rate in required if 0 < rate < math.inf]
    below_range = [_format_with_axes(curve.points[0].rate, curve) for curve, rate in required if not rate]
    above_range = [format_axis_values(curve) or "these links" for curve, rate in required if math.isinf(rate)]
    goal = f"{level:.0%} compute utilisation"
    fastest = format_bandwidth(max(point.rate for curve, _ in required for point in curve.points))
    if not in_range and not below_range:
        return f"No algorithm reaches {goal} at up to {fastest}."
    suffix = f"; {fastest} is not enough with {', or '.join(above_range)}" if above_range else ""
    groups = {"at": in_range, "even at": below_range}
    clauses = [f"{prefix} {', '.join(rates)}" for prefix, rates in groups.items() if rates]
    return f"{best} reaches {goal} {', and '.join(clauses)}{suffix}."


def _format_with_axes(rate: float, curve: BandwidthCurve) -> str:
    return format_bandwidth(rate) + (f" ({format_axis_values(curve)})" if curve.axis_values else "")


def build_bandwidth_rows(curves: Sequence[BandwidthCurve]) -> list[list[str]]:
    """Return the header row, followed by the predicted and measured bandwidths of each algorithm."""
    axes = list(curves[0].axis_values) or ["bandwidth"]
    rows = [["algorithm", *axes, *(f"{fraction:.0%}" for fraction in UTILISATION_LEVELS)]]
    for label in dict.fromkeys(curve.algorithm for curve in curves):
        group = [curve for curve in curves if curve.algorithm == label]
        reference = None
        for curve in group:
            if reference is None or not curve.has_same_ideal(reference):  # an axis may change traffic or compute time
                ideal = [format_bandwidth(curve.ideal_bandwidth(fraction)) for fraction in UTILISATION_LEVELS]
                rows.append(["" if reference else label, FORMULA, *[""] * len(axes[1:]), *ideal])
                reference = curve
            values = curve.axis_values.values() or [MEASURED]
            rows.append(["", *values, *(_format_required(curve, fraction) for fraction in UTILISATION_LEVELS)])
    return rows


def list_bandwidth_notes(curves: Sequence[BandwidthCurve]) -> list[str]:
    """Return the footnotes of the bandwidth table."""
    rates = sorted({point.rate for curve in curves for point in curve.points})
    num_seeds = max(len(point.by_seed) for curve in curves for point in curve.points)
    notes = [
        f"Measured at {', '.join(map(format_bandwidth, rates))}, and interpolated.",
        f'"{NOT_REACHED}": not reached at the highest bandwidth.',
        "Formula: step time and bytes / bandwidth only, ignoring latency and packet loss.",
    ]
    if num_seeds > 1:
        notes.append(f"In parentheses: {describe_interval(num_seeds)}.")
    return notes


def format_bandwidth_markdown(curves: Sequence[BandwidthCurve]) -> str:
    """Format the bandwidth table and its footnotes as Markdown."""
    headings, *rows = build_bandwidth_rows(curves)
    return f"{format_text_table(headings, rows)}\n{' '.join(list_bandwidth_notes(curves))}\n"
