"""Unicode sparklines."""

import math
from collections.abc import Sequence

BARS = "▁▂▃▄▅▆▇█"


def render_sparkline(
    curves: Sequence[Sequence[tuple[float, float]]], duration: float, width: int, low: float, high: float
) -> str:
    """Render the mean of several (time, value) step functions from 0 to `duration`, in `width` columns.

    Each curve contributes only up to its last point, so a run that has just started does not bias later columns. `low`
    and `high` are the values of the shortest and tallest bar.
    """
    finite = [[(time, value) for time, value in curve if math.isfinite(value)] for curve in curves]
    bars = []
    for column in range(width):
        begin, end = duration * column / width, duration * (column + 1) / width
        overlapping = [curve for curve in finite if curve and curve[0][0] <= end and curve[-1][0] >= begin]
        values = [max((time, value) for time, value in curve if time <= end)[1] for curve in overlapping]
        if not values:
            bars.append(" ")
            continue
        fraction = (sum(values) / len(values) - low) / (high - low) if high > low else 1.0
        bars.append(BARS[min(len(BARS) - 1, max(0, int(fraction * len(BARS))))])
    return "".join(bars)
