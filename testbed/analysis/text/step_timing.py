"""Descriptions of the step time of timing-only programs."""

from testbed.analysis.quantities import format_number, format_time
from testbed.analysis.text.network import format_rate
from testbed.listing import format_count
from testbed.record.host_usage import StepTiming


def format_bytes(size: float) -> str:
    """Format a number of bytes with a unit: "0 MB", "12.3 MB", "4.4 GB"."""
    return f"{format_number(size / 1e9)} GB" if size >= 1e9 else f"{format_number(size / 1e6)} MB"


def format_timing_cells(timing: StepTiming) -> dict[str, tuple[str, float]]:
    """Return the text and the value of each part of a step by heading, for tables."""
    return {
        "Compute": (format_time(timing.compute), timing.compute),
        "Exposed": (format_time(timing.exposed), timing.exposed),
        "Utilisation": (f"{format_number(100 * timing.utilisation)}%", timing.utilisation),
        "Within sites": (format_bytes(timing.within_bytes), timing.within_bytes),
        "Between sites": (format_bytes(timing.between_bytes), timing.between_bytes),
    }


def describe_timing(timing: StepTiming) -> list[str]:
    """Return lines with the step time and its parts, the traffic and the bottleneck link."""
    compute, exposed, utilisation, within, between = (text for text, _ in format_timing_cells(timing).values())
    lines = [
        f"Step time: {format_time(timing.seconds)} (mean of {format_count(timing.steps, 'step')})",
        f"  {compute} compute, {exposed} exposed communication; compute utilisation {utilisation}",
        f"  sent per step: {within} within sites, {between} between sites",
    ]
    if timing.port:
        link = f"{timing.port.replace('>', ' to ')} ({format_rate(timing.port_rate)})"
        lines.append(f"  bottleneck link: {link}, busy for {timing.port_seconds / timing.seconds:.0%} of the step")
    return lines
