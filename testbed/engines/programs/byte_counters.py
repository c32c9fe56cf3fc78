"""The hosts' byte counters over time, which show the traffic that bypasses `torch.distributed`, such as gRPC's."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from typing import NamedTuple

MIN_INTERVAL = 0.002
RESOLUTION = 1 / 300
"""Readings are this fraction of the elapsed time apart, but at least `MIN_INTERVAL` seconds."""
NOISE = 0.002
"""Fraction of the bytes at either end of a transfer that may be heartbeats or handshakes."""


class ByteCounts(NamedTuple):
    """Bytes on a host's interfaces, including headers."""

    sent: float
    received: float


def iter_reading_times() -> Iterator[float]:
    """Yield the seconds after the start of the run at which to read the counters."""
    when = 0.0
    while True:
        yield when
        when += max(MIN_INTERVAL, RESOLUTION * when)


class ByteCounters:
    """Readings of the counters of the hosts, on the monotonic clock."""

    def __init__(self) -> None:
        self._times: list[float] = []
        self._readings: list[Mapping[str, ByteCounts]] = []

    @property
    def hosts(self) -> list[str]:
        """The hosts that have readings."""
        return list(self._readings[0]) if self._readings else []

    def add(self, time: float, reading: Mapping[str, ByteCounts]) -> None:
        """Append a reading."""
        self._times.append(time)
        self._readings.append(reading)

    def count(self, host: str, start: float, end: float) -> ByteCounts:
        """Return a host's bytes between the first readings at or after two times."""
        before = self._readings[self._find(start)][host]
        after = self._readings[self._find(end)][host]
        return ByteCounts(after.sent - before.sent, after.received - before.received)

    def find_end(self, start: float) -> float:
        """Return when the hosts have received everything that they receive after `start`."""
        totals = [sum(counts.received for counts in reading.values()) for reading in self._readings]
        target = totals[-1] - NOISE * (totals[-1] - totals[self._find(start)])
        return max(start, self._times[bisect_left(totals, target)])

    def find_start(self, host: str, end: float, size: float) -> float:
        """Return when a host began to receive the last `size` bytes before `end`."""
        totals = [reading[host].received for reading in self._readings]
        target = max(totals[0], totals[self._find(end)] - size) + NOISE * size
        return min(end, self._times[max(0, bisect_left(totals, target) - 1)])

    def _find(self, time: float) -> int:
        return min(bisect_left(self._times, time), len(self._times) - 1)
