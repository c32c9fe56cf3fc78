"""Speedup ratios of two times, with support for censored times."""

import math
from collections.abc import Mapping
from dataclasses import dataclass

from testbed.analysis.quantities import round_bound


@dataclass(frozen=True)
class Speedup:
    """Speedup of an algorithm over a baseline."""

    factor: float
    bound: str = ""
    """Bound type: ">" if the baseline missed the target, "<" if the algorithm missed it, otherwise empty."""
    interval: tuple[float, float] | None = None
    """The 95% confidence interval, with 0 or infinity for an unknown end. None for a single seed or a bound."""

    @property
    def rounded(self) -> float:
        """The factor to print with two decimals."""
        return round_bound(self.factor, self.bound, 2)


def round_time_bound(time: float) -> float:
    """Round a lower bound in seconds down to three significant digits, or to whole seconds."""
    return round_bound(time, ">", max(0, 2 - math.floor(math.log10(time)))) if 0 < time < math.inf else time


def scale_resolution(resolution: float, time: float, amount: float) -> float:
    """Convert a time resolution to the unit of an `amount` that accumulated over `time` seconds."""
    return amount * resolution / time if 0 < time < math.inf and math.isfinite(amount) else 0.0


def find_slowest(times: Mapping[str, float], limits: Mapping[str, float]) -> str:
    """Return the algorithm with the longest time to target, using its time limit if censored; "" if there is none.

    An algorithm that stopped before another reached the target is skipped, because it might have been faster.
    """
    latest = max(filter(math.isfinite, times.values()), default=0.0)
    ends = {label: limits[label] if math.isinf(time) else time for label, time in times.items()}
    candidates = [label for label, end in ends.items() if end >= latest]
    return max(candidates, key=lambda label: (ends[label], math.isinf(times[label])), default="")


def compare_times(value: float, base: float, limits: tuple[float, float]) -> Speedup | None:
    """Return the speedup `base / value` of two times, which is a bound if one of them is censored.

    `limits` holds the two time limits. Return None if both are censored, or if the censored run stopped before the
    other reached the target.
    """
    bound = ">" if math.isinf(base) else "<" if math.isinf(value) else ""
    if (math.isinf(value) and base > limits[0]) or (math.isinf(base) and not math.isinf(value) and value > limits[1]):
        return None
    value, base = (limit if math.isinf(time) else time for time, limit in zip((value, base), limits, strict=True))
    return Speedup(compute_ratio(value, base), bound)


def compute_ratio(value: float, base: float) -> float:
    """Return `base / value`, or 1 if they are equal, including when both are 0."""
    if value == base:
        return 1.0
    return base / value if value > 0 else math.inf
