"""CUBIC (RFC 9438) and Reno (RFC 5681) congestion avoidance under random packet loss.

Windows are small on lossy paths, so the model reproduces Linux's rounding and the state it retains while idle.
"""

import math

CUBIC_C = 0.4
"""CUBIC scaling constant C in segments/s^3 (RFC 9438)."""
CUBIC_ALPHA = 3 * (1 - 0.7) / (1 + 0.7)
"""Additive increase in CUBIC's Reno-friendly region, in segments per RTT (RFC 9438)."""
DECREASE_FACTOR = {"cubic": 0.7, "reno": 0.5}
"""Multiplicative decrease factors (RFC 9438, RFC 5681). Other algorithms are assumed to ignore loss."""
MIN_WINDOW = 2
"""Minimum window after a fast retransmit in Linux, in segments."""


class CongestionAvoidance:
    """Congestion avoidance state, used after a connection's first random loss. Sizes are in segments."""

    def __init__(self, congestion: str) -> None:
        self._beta, self._cubic = DECREASE_FACTOR[congestion], congestion == "cubic"
        self._w_max = 0.0
        """Window before the last loss (W_max in RFC 9438)."""
        self._since_plateau = 0.0
        """Time relative to the plateau of the cubic function (t - K), in seconds, excluding idle periods."""
        self._w_est = 0.0
        """Estimated Reno window (W_est in RFC 9438). It persists across idle periods, unlike the actual window."""

    def on_loss(self, cwnd: float) -> float:
        """Handle a loss at window `cwnd` and return the new window, which is also the slow start threshold."""
        self._w_max = cwnd if cwnd >= self._w_max else cwnd * (1 + self._beta) / 2  # RFC 9438, fast convergence
        ssthresh = self._w_est = max(MIN_WINDOW, math.floor(self._beta * cwnd))
        self._since_plateau = -((max(0.0, self._w_max - ssthresh) / CUBIC_C) ** (1 / 3))
        return ssthresh

    def advance(self, seconds: float) -> None:
        """Advance the cubic function by the duration of a round that is not followed by an idle period."""
        self._since_plateau += seconds

    def grow(self, cwnd: float, num_sent: float, rtt: float) -> float:
        """Return the window after a round of congestion avoidance in which `num_sent` segments were sent."""
        self._w_est += CUBIC_ALPHA * min(1.0, num_sent / cwnd)
        if num_sent < math.floor(cwnd):
            return cwnd
        if not self._cubic:
            return cwnd + 1
        w_cubic = self._w_max + CUBIC_C * (self._since_plateau + rtt) ** 3
        return min(max(w_cubic, self._w_est, cwnd), 1.5 * cwnd)
