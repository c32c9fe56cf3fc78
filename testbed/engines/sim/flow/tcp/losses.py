"""Model of random segment loss and recovery time. Deterministic given the RNG."""

import math
from collections.abc import Iterator

import numpy as np

from testbed.engines.sim.flow.tcp.cwnd import MIN_RTO

REORDER_THRESHOLD = 2
"""Subsequent segments needed to detect a loss immediately. With fewer, RACK waits another RTT / 4 (RFC 8985)."""
INITIAL_RTO = 1.0
"""Retransmission timeout before the first RTT sample, in seconds (RFC 6298). It doubles on each expiry."""
TICK = 0.01
"""Timer resolution of the guest kernel in seconds. Timers fire one or two ticks late."""


class LossModel:
    """The random loss process of one connection."""

    def __init__(self, rng: np.random.Generator, enabled: bool = True) -> None:
        self._rng, self._enabled = rng, enabled
        self.probability = 0.0
        """Segment loss probability; always 0 if the model is disabled."""
        self._segments_to_loss = math.inf
        """Number of segments delivered before the next loss."""

    def set_probability(self, probability: float) -> None:
        """Update the loss probability of the path."""
        if probability != self.probability and self._enabled:
            self.probability = probability
            self._sample_gap()

    def _sample_gap(self) -> None:
        self._segments_to_loss = int(self._rng.geometric(self.probability)) - 1 if self.probability else math.inf

    def sample_losses(self, num_segments: int) -> Iterator[int]:
        """Yield the zero-based indices of the lost segments among the next `num_segments`."""
        start = 0
        while start + self._segments_to_loss < num_segments:
            index = start + int(self._segments_to_loss)
            self._sample_gap()
            yield index
            start = index + 1
        self._segments_to_loss -= num_segments - start

    def sample_recovery_time(self, rtt: float, num_after: int, single_segment: bool) -> float:
        """Sample the time in seconds from a lost transmission to its successful retransmission.

        `num_after` is the number of later segments in the message. If it is 0, the loss is detected only by a timeout.
        """
        if not num_after:
            rto = rtt + MIN_RTO + 1.5 * TICK
            return rto * float(2 ** self._sample_retries(self.probability)) + (0.0 if single_segment else rtt)
        detection = rtt if num_after >= REORDER_THRESHOLD else 1.25 * rtt + 1.5 * TICK
        return detection + self._sample_retries(self.probability) * rtt

    def sample_handshake_delay(self, reverse_loss: float) -> float:
        """Sample the delay in seconds due to lost SYNs and SYN-ACKs. `reverse_loss` is the SYN-ACK loss probability."""
        loss = 1 - (1 - self.probability) * (1 - reverse_loss)
        return INITIAL_RTO * float(2 ** self._sample_retries(loss) - 1) if loss and self._enabled else 0.0

    def _sample_retries(self, probability: float) -> int:
        """Sample the number of consecutive losses."""
        return int(self._rng.geometric(1 - probability)) - 1
