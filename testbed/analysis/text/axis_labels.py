"""Labels and ticks of the axes of figures and sweeps."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.file_names import name_values
from testbed.analysis.text.formatting import (
    capitalise,
    format_label,
)
from testbed.spec.metric import PERSONAL
from testbed.spec.parsing.units import DURATION, FLOP_RATE, PERCENTAGE, RATE, SIZE, format_quantity, parse_quantity

AXIS_NAMES = {
    "rate": "bandwidth", "rtt": "RTT", "delay": "one-way delay", "lr": "learning rate", "batch": "batch size",
    "step": "time per step", "data": "dataset", "mtu": "MTU", "tcp": "TCP",
    "congestion": "congestion control",
}  # fmt: skip
"""The quantity that a matrix axis varies, if its key does not name it."""


def format_time_label(summary: Summary | SweepSummary) -> str:
    """Return the label of an axis of time to target, such as "Time to 92% accuracy (s)"."""
    goal = summary.goal
    if isinstance(summary, SweepSummary):
        _, summary = summary.configs[0]
    if summary.metric.is_percentage and summary.metric.name != PERSONAL.name:
        goal = goal.replace("%", "% accuracy")
    return f"Time to {goal} (s)"


def format_score_label(sweep: SweepSummary) -> str:
    """Return the label of an axis of final scores, such as "Final test accuracy (%)"."""
    if sweep.metric is None:
        return "Final score"
    return f"Final {sweep.metric.label}{' (%)' if sweep.metric.is_percentage else ''}"


def format_axis(axis: str, values: Sequence[str], link: str = "") -> tuple[str, list[str]]:
    """Return the label and the ticks of a matrix axis, such as "Bandwidth (Mbit/s)" and ["2", "1000"]."""
    if link:  # the only link that the axis varies
        axis = axis.rpartition(".")[2]
    name, unit, ticks = _split_axis(axis, name_values(values))
    if link:
        name += f" of {link}"
    if unit:
        name += f" ({unit})"
    return capitalise(name), ticks


def format_axis_value(axis: str, value: str) -> str:
    """Describe one value of a matrix axis, such as "Bandwidth 2 Mbit/s"."""
    name = _split_axis(axis, [value])[0]
    label = format_label(value)
    if label.endswith(f" {name}"):  # as in "stock TCP"
        return capitalise(label)
    return f"{capitalise(name)} {label}"


def _split_axis(axis: str, values: Sequence[str]) -> tuple[str, str, list[str]]:
    """Return the quantity that an axis varies, the unit of its smallest value if it has one, and the ticks."""
    *path, key = axis.split(".")
    name = " ".join([*path, AXIS_NAMES.get(key, key)]).replace("_", " ")
    for kind in (RATE, DURATION, SIZE, PERCENTAGE, FLOP_RATE):
        with suppress(ValueError):
            numbers = [parse_quantity(value, kind) for value in values]
            unit = format_quantity(min(filter(None, numbers)), kind).split()[-1]
            ticks = [f"{number / parse_quantity(f'1 {unit}', kind):.6g}" for number in numbers]
            if key == "loss" and kind == PERCENTAGE:
                name = "packet loss"
            return name, unit, ticks
    return name, "", [format_label(value) for value in values]


def describe_axis(axis: str, values: Sequence[str]) -> str:
    """Describe a matrix axis, such as "bandwidth (2 to 200 Mbit/s)" or "partition (iid, skewed)"."""
    name, unit, ticks = _split_axis(axis, name_values(values))
    try:
        extent = f"{min(ticks, key=float)} to {max(ticks, key=float)}"
    except ValueError:
        return f"{name} ({', '.join(ticks)})"
    if unit not in ("", "%"):
        extent += " "
    return f"{name} ({extent}{unit})"
