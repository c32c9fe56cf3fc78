"""Mahimahi traces: each line is a millisecond at which 1500 bytes may pass. After the last one the trace repeats.

So `1` alone is a constant 12 Mbit/s. A link here has a rate for some time, not a moment for each packet. These steps
are as long as possible while each packet stays within 0.1 s of its own time; a cellular link then changes once or twice
a second. More than a second without a packet is an outage. Shorter pauses are smoothed: the packets after a pause are
spread over it, too.

Winstein et al., "Stochastic Forecasts Achieve High Throughput and Low Delay over Cellular Networks", 2013; Netravali et
al., "Mahimahi: Accurate Record-and-Replay for HTTP", 2015.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import pairwise

from testbed.spec.parsing.csv_table import Table
from testbed.spec.parsing.diagnostics import shown
from testbed.spec.parsing.encoding import refused

BITS = 8 * 1500
"""bits that one line lets pass."""
CLOSE = 100
"""ms by which a packet may be early or late."""
OUTAGE = 1000
"""ms without a packet, above which the link is down."""
MOST_DIGITS = 9
"""digits of a time in ms: eleven days."""


def read_mahimahi(table: Table) -> tuple[tuple[float, float], ...]:
    """The trace in a table of one column, as `rates` returns it; SpecError names the first faulty line."""
    times = [0]
    for line, (cell,) in table.rows:
        if not cell.isdecimal():
            fault = "is not a whole number of milliseconds, as each line of a mahimahi trace must be"
            raise refused(table.path, line, f"{shown(cell)} {fault}.")
        if len(cell) > MOST_DIGITS:
            raise refused(table.path, line, f"{shown(cell)} ms is more than eleven days; shorten the trace.")
        if int(cell) < times[-1]:
            raise refused(table.path, line, f"{cell} ms comes after {times[-1]} ms; sort the lines by time.")
        times.append(int(cell))
    if not times[-1]:
        raise refused(table.path, table.rows[-1].line, "is the last line; a trace must end later than 0 ms.")
    return rates(times[1:])


def rates(times: Sequence[int]) -> tuple[tuple[float, float], ...]:
    """Steps, each its start in seconds and the bit/s from then on; the last is the end of the trace, at a rate of 0.

    `times` are in ascending order, and the last is above 0. The steps carry exactly as many packets as the trace.
    """
    end = times[-1]
    first = bisect_right(times, 0)
    times = [*times[first:], *[end] * first]  # the start of a repetition is the end of the previous one
    steps, begin = [], 0.0
    for until, packets in [(end, len(times))] if _even(times, 0, end) else _steps(times):
        steps.append((begin / 1000, packets * BITS * 1000 / (until - begin)))
        begin = until
    return (*steps, (end / 1000, 0.0))


def _steps(times: Sequence[int]) -> Iterator[tuple[float, int]]:
    """The end of each step, and its packets."""
    begin, first = 0, 0
    for place, (before, time) in enumerate(pairwise([0, *times])):
        if time - before > OUTAGE:
            yield from _halved(times[first:place], begin, before)
            after = bisect_right(times, time)
            lead = min(CLOSE, times[after] - time) if after < len(times) else CLOSE  # as much as the next packet takes
            begin, first = time - lead, place
            yield begin, 0
    yield from _halved(times[first:], begin, times[-1])


def _halved(times: Sequence[int], begin: float, end: float) -> Iterator[tuple[float, int]]:
    """One step if its packets are evenly spaced, else those of both halves. An empty one is merged into the next."""
    if _even(times, begin, end):
        if times:
            yield end, len(times)
        return
    middle = (begin + end) / 2
    place = bisect_right(times, middle)
    yield from _halved(times[:place], begin, middle)
    yield from _halved(times[place:], middle, end)


def _even(times: Sequence[int], begin: float, end: float) -> bool:
    """Whether evenly spaced packets would all be close to these times."""
    gap = (end - begin) / max(1, len(times))
    return all(abs(begin + number * gap - time) <= CLOSE for number, time in enumerate(times, 1))
