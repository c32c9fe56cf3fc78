"""Importer for Mahimahi packet delivery traces.

Each line is the time in milliseconds of one opportunity to deliver a 1500-byte IP packet, which is a 1514-byte frame on
our links. The trace loops, so the single line `1` means a constant line rate of 12.112 Mbit/s. The trace is
approximated by a piecewise-constant bandwidth, using the longest intervals that keep every packet within 0.1 s of its
timestamp. A typical cellular trace then changes once or twice per second. A gap of more than a second becomes an
outage; a shorter gap is merged into the following interval.

Winstein et al., "Stochastic Forecasts Achieve High Throughput and Low Delay over Cellular Networks", 2013; Netravali et
al., "Mahimahi: Accurate Record-and-Replay for HTTP", 2015.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import pairwise

from testbed.network.model import FRAME_SIZE
from testbed.spec.importers.tabular.csv_table import Table
from testbed.spec.parsing.diagnostics import format_expected, quote
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.mapping import TIME, UNIT, format_keys

PACKET_BITS = 8 * FRAME_SIZE
"""Bits per delivery opportunity."""
TOLERANCE_MS = 100
"""Maximum timing error of a packet."""
OUTAGE_MS = 1000
"""Gap length above which the link is considered down."""
MAX_DIGITS = 9
"""Maximum number of digits in a timestamp (about eleven days)."""
_RATE_KEYS = {"columns": {"bandwidth": 1}, "units": {"bandwidth": UNIT}, "interval": TIME}
_RATES_HINT = f"If the values are rates, add {format_keys(**_RATE_KEYS)}."


def read_mahimahi(table: Table) -> tuple[tuple[float, float], ...]:
    """Parse a single-column table as a Mahimahi trace; see `fit_rates` for the result.

    Raises:
        SpecError: For the first invalid line.
    """
    times = [0]
    for line, (cell,) in table.rows:
        if not cell.isdecimal():
            problem = format_expected("a Mahimahi timestamp in integer milliseconds", cell)
            raise file_error(table.path, line or None, f"{problem} {_RATES_HINT}")
        if len(cell) > MAX_DIGITS:
            raise file_error(table.path, line, f"{quote(cell)} ms exceeds the limit of eleven days; shorten the trace.")
        if int(cell) < times[-1]:
            raise file_error(
                table.path, line or None, f"{cell} ms comes after {times[-1]} ms; sort the lines by time. {_RATES_HINT}"
            )
        times.append(int(cell))
    if not times[-1]:
        raise file_error(table.path, table.rows[-1].line, "invalid trace: the last timestamp must be greater than 0.")
    return fit_rates(times[1:])


def fit_rates(times: Sequence[int]) -> tuple[tuple[float, float], ...]:
    """Fit a piecewise-constant bandwidth that delivers exactly as many packets as the trace.

    Args:
        times: Ascending timestamps in milliseconds. The last must be positive.

    Returns:
        Pairs of start time in seconds and bandwidth in bit/s. The last pair marks the end and has bandwidth 0.
    """
    end = times[-1]
    first = bisect_right(times, 0)
    times = [*times[first:], *[end] * first]  # time 0 coincides with the end of the previous loop
    steps, start = [], 0.0
    for stop, num_packets in [(end, len(times))] if _is_uniform(times, 0, end) else _split_intervals(times):
        steps.append((start / 1000, num_packets * PACKET_BITS * 1000 / (stop - start)))
        start = stop
    return (*steps, (end / 1000, 0.0))


def _split_intervals(times: Sequence[int]) -> Iterator[tuple[float, int]]:
    """Yield the end time and packet count of each interval."""
    start, first = 0, 0
    for index, (previous, time) in enumerate(pairwise([0, *times])):
        if time - previous > OUTAGE_MS:
            yield from _bisect_interval(times[first:index], start, previous)
            next_index = bisect_right(times, time)
            next_gap = times[next_index] - time if next_index < len(times) else TOLERANCE_MS
            start, first = time - min(TOLERANCE_MS, next_gap), index  # end the outage one packet gap early
            yield start, 0
    yield from _bisect_interval(times[first:], start, times[-1])


def _bisect_interval(times: Sequence[int], start: float, end: float) -> Iterator[tuple[float, int]]:
    """Bisect an interval until its packets are evenly spaced. Empty intervals merge into the next."""
    if _is_uniform(times, start, end):
        if times:
            yield end, len(times)
        return
    middle = (start + end) / 2
    index = bisect_right(times, middle)
    yield from _bisect_interval(times[:index], start, middle)
    yield from _bisect_interval(times[index:], middle, end)


def _is_uniform(times: Sequence[int], start: float, end: float) -> bool:
    """Return whether all `times` are within the tolerance of an even spacing over the interval."""
    gap = (end - start) / max(1, len(times))
    return all(abs(start + index * gap - time) <= TOLERANCE_MS for index, time in enumerate(times, 1))
