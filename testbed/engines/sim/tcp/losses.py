"""Random segment losses on a connection's path: which segments are lost, and how long each takes to be repaired.

Pure but for the random stream that is passed in.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

import numpy as np

from testbed.engines.sim.tcp.cwnd import MIN_RTO

ENOUGH_BEHIND = 2
"""segments after a lost one that reveal the loss at once; with fewer, RFC 8985 waits a quarter of a round trip more."""
INITIAL_RTO = 1.0
"""seconds; RFC 6298, before a connection has measured a round trip. Doubles with each timeout."""
TICK = 0.01
"""seconds; timer resolution of the guest kernel, whose timers fire one or two ticks late."""


class Losses:
    """Random losses of one connection."""

    def __init__(self, rng: np.random.Generator, enabled: bool = True) -> None:
        """Nothing is lost unless `enabled`."""
        self._rng, self._enabled = rng, enabled
        self.probability = 0.0
        """that a segment is lost."""
        self._until_loss = math.inf
        """segments that get through before the next lost one."""

    def set_probability(self, probability: float) -> None:
        """Set the path's loss probability from now on."""
        if probability != self.probability and self._enabled:
            self.probability = probability
            self._draw()

    def _draw(self) -> None:
        self._until_loss = int(self._rng.geometric(self.probability)) - 1 if self.probability else math.inf

    def lost_among(self, segments: int) -> Iterator[int]:
        """Yield the indices, from 0, of those lost among the next `segments`."""
        first = 0
        while first + self._until_loss < segments:
            place = first + int(self._until_loss)
            self._draw()
            yield place
            first = place + 1
        self._until_loss -= segments - first

    def repair_time(self, round_trip: float, behind: int, alone: bool) -> float:
        """Seconds from sending a lost segment to the retransmission that gets through.

        `behind` segments of its message are sent after it. Without any, only a timeout reveals the loss.
        """
        if not behind:
            timeout = round_trip + MIN_RTO + 1.5 * TICK
            return timeout * float(2 ** self._repeats(self.probability)) + (0.0 if alone else round_trip)
        first = round_trip if behind >= ENOUGH_BEHIND else 1.25 * round_trip + 1.5 * TICK
        return first + self._repeats(self.probability) * round_trip

    def handshake_delay(self, reverse: float) -> float:
        """Seconds by which lost SYNs or answers delay a connection; answers are lost with probability `reverse`."""
        lost = 1 - (1 - self.probability) * (1 - reverse)
        return INITIAL_RTO * float(2 ** self._repeats(lost) - 1) if lost and self._enabled else 0.0

    def _repeats(self, probability: float) -> int:
        """Draw how many times in a row something is lost that is lost with that probability."""
        return int(self._rng.geometric(1 - probability)) - 1
