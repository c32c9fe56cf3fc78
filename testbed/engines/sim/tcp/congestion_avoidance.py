"""Congestion avoidance on a path with random loss: RFC 9438 (CUBIC) and 5681 (Reno), with the rounding that Linux does.

Such windows are small, so what Linux rounds and what it remembers across pauses matters.
"""

from __future__ import annotations

import math

CUBIC_GROWTH = 0.4
"""segments/s^3; RFC 9438, C."""
FRIENDLY_GROWTH = 3 * (1 - 0.7) / (1 + 0.7)
"""segments per round trip; RFC 9438, alpha: the least by which CUBIC grows."""
DECREASE_FACTOR = {"cubic": 0.7, "reno": 0.5}
"""share of the window that a loss leaves; RFC 9438 and 5681. Other congestion controls are assumed to ignore losses."""
MIN_WINDOW = 2
"""segments; Linux's smallest window after a loss detected by acknowledgements."""


class Avoidance:
    """Congestion avoidance of one connection after its first random loss. Sizes are in segments."""

    def __init__(self, congestion: str) -> None:
        self._factor, self._cubic = DECREASE_FACTOR[congestion], congestion == "cubic"
        self._w_max = 0.0
        """the window before the last loss; RFC 9438, W_max."""
        self._since_plateau = 0.0
        """seconds since CUBIC's curve reached its plateau, without pauses; negative before that."""
        self._w_est = 0.0
        """the window that Reno would have; RFC 9438, W_est. Kept across pauses, after which windows are small."""

    def after_loss(self, size: float) -> float:
        """Return the window after a loss at a window of `size`; it is also the slow start threshold."""
        self._w_max = size if size >= self._w_max else size * (1 + self._factor) / 2  # RFC 9438, fast convergence
        left = self._w_est = max(MIN_WINDOW, math.floor(self._factor * size))
        self._since_plateau = -((max(0.0, self._w_max - left) / CUBIC_GROWTH) ** (1 / 3))
        return left

    def elapse(self, seconds: float) -> None:
        """Advance CUBIC's curve by the duration of a round that another one follows."""
        self._since_plateau += seconds

    def grown(self, size: float, used: float, round_trip: float) -> float:
        """Return the window after a round of congestion avoidance in which `used` segments were sent."""
        self._w_est += FRIENDLY_GROWTH * min(1.0, used / size)
        if used < math.floor(size):
            return size
        if not self._cubic:
            return size + 1
        curve = self._w_max + CUBIC_GROWTH * (self._since_plateau + round_trip) ** 3
        return min(max(curve, self._w_est, size), 1.5 * size)
