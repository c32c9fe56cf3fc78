"""Estimation of a link's goodput from the reports of a sender, which counts its writes to the socket buffer.

The first writes fill the buffer at once. After that, Linux wakes the sender whenever a third of the buffer is free, so
a steady link shows bursts, with intervals of 0 bytes between them. The estimate therefore

1. accepts a pause in the writes as an outage only if the buffer cannot explain it;
2. fits a piecewise-constant rate to the other intervals, within one burst of the cumulative bytes;
3. reduces that rate to the receiver's total, if the log has one, starting with the time in which the buffer grew.
"""

from collections.abc import Iterator, Sequence
from itertools import accumulate, groupby, pairwise, takewhile
from statistics import median
from typing import NamedTuple

from testbed.network.model import MSS

MAX_BUFFER = 6 << 20
"""Largest send buffer of a stream that is expected, in bytes. Linux's default limit is 4 MiB."""
_MIN_STALL = 2.5
"""Ratio of a pause to the time that a burst takes to drain, above which the pause is an outage."""
_MAX_SEGMENT = 200
"""Largest number of bursts that are fitted together, because the worst case takes quadratic time."""


class Report(NamedTuple):
    """The data that was written or read in an interval."""

    start: float
    end: float
    rate: float
    """In bit/s."""
    cwnd: float | None = None
    """Largest congestion window of the streams at the end of the interval, in bytes."""

    @property
    def length(self) -> float:
        """Length in seconds."""
        return self.end - self.start

    @property
    def size(self) -> float:
        """Data in bytes."""
        return self.rate * self.length / 8


def estimate_goodput(writes: Sequence[Report], received: Report | None, num_streams: int) -> list[Report]:
    """Return a sender's reports with the rates at which the data left its buffers.

    Args:
        writes: Consecutive reports of the sender.
        received: The receiver's summary of the test, if known.
        num_streams: Number of parallel streams that each report sums.

    Returns:
        One report for each of `writes`, or none if the sender only filled its buffers and `received` is unknown.
    """
    buffer = MAX_BUFFER * num_streams
    outages = set(_find_outages(writes, buffer / 3))
    working = [report for report in writes if report not in outages]
    bursts = [burst for burst in _group_bursts(working) if burst[-1].rate]
    if not bursts:
        return list(writes)
    if len(bursts) == 1 and len(working) > 1 and not received:
        return []
    fill = bursts.pop(0) if len(writes) > 2 and len(bursts) > 1 else []
    rates = dict(_fit_rates(bursts, min(buffer / 3, _estimate_burst_size(working[len(fill) :]))))
    for report in fill:
        rates[report] = max(rates[bursts[0][0]], 8 * (report.size - buffer) / report.length)
    last = rates[bursts[-1][-1]]
    result = [report._replace(rate=0.0 if report in outages else rates.get(report, last)) for report in writes]
    return _match_total(result, received) if received else result


def _match_total(reports: list[Report], received: Report) -> list[Report]:
    """Lower the first rates towards the later level to remove the excess over `received`, then scale all rates."""

    def compute_total() -> float:  # reception may continue after the last report
        return sum(report.size for report in reports) + reports[-1].rate * max(0, received.end - reports[-1].end) / 8

    rates = [report.rate for report in reports if report.rate]
    level = median(rates[len(rates) // 2 :])
    if first := list(takewhile(lambda report: report.rate > 1.01 * level, reports)):
        surplus = sum((report.rate - level) * report.length / 8 for report in first)
        fraction = min(1, max(0, (compute_total() - received.size) / surplus))
        reports[: len(first)] = [r._replace(rate=r.rate - fraction * (r.rate - level)) for r in first]
    scale = received.size / compute_total()
    return [report._replace(rate=report.rate * scale) for report in reports]


def _group_bursts(reports: Sequence[Report]) -> list[list[Report]]:
    """Group each write with the pause before it, during which the buffer made room for it."""
    groups: list[list[Report]] = []
    for report in reports:
        if not groups or groups[-1][-1].rate:
            groups.append([])
        groups[-1].append(report)
    return groups


def _find_outages(writes: Sequence[Report], max_burst: float) -> Iterator[Report]:
    """Yield the pauses with repeated retransmission timeouts, and those that are far longer than the adjacent ones."""
    groups = _group_bursts(writes)
    for index, group in enumerate(groups):
        if not (pause := [report for report in group if not report.rate]):
            continue
        runs = groupby(pause, key=lambda report: report.cwnd is not None and report.cwnd < 2 * MSS)
        timeouts = [reports for has_timed_out, run in runs if has_timed_out and len(reports := list(run)) > 1]
        adjacent = [groups[other] for other in (index - 1, index + 1) if 0 < other < len(groups)]
        drain_times = [(g[-1].end - g[0].start) * max_burst / max(max_burst, g[-1].size) for g in adjacent]
        is_acknowledged = len({report.cwnd for report in pause}) > 2
        if timeouts:
            yield from (report for run in timeouts for report in run)
        elif any(other[-1].rate for other in adjacent) and not is_acknowledged:
            yield from pause if pause[-1].end - pause[0].start > _MIN_STALL * max(drain_times) else ()


def _estimate_burst_size(reports: Sequence[Report]) -> float:
    """Return the upper quartile of the changes in bytes per interval that the next interval reverses."""
    changes = [b.size - a.size for a, b in pairwise(reports)]
    reversals = sorted(min(abs(a), abs(b)) for a, b in pairwise(changes) if a * b < 0)
    return reversals[3 * len(reversals) // 4] if reversals else 0.0


def _fit_rates(bursts: Sequence[Sequence[Report]], tolerance: float) -> Iterator[tuple[Report, float]]:
    """Yield each report's rate, by Douglas-Peucker simplification of the cumulative bytes to `tolerance` bytes."""
    times = list(accumulate((sum(report.length for report in burst) for burst in bursts), initial=0.0))
    sizes = list(accumulate((burst[-1].size for burst in bursts), initial=0.0))
    segments = list(pairwise([*range(0, len(bursts), _MAX_SEGMENT), len(bursts)]))
    while segments:
        first, last = segments.pop()
        slope = (sizes[last] - sizes[first]) / (times[last] - times[first])
        errors = ((abs(sizes[i] - sizes[first] - slope * (times[i] - times[first])), i) for i in range(first + 1, last))
        error, middle = max(errors, default=(0.0, 0))
        if error > tolerance + 1:
            segments += [(first, middle), (middle, last)]
        else:
            yield from ((report, 8 * slope) for burst in bursts[first:last] for report in burst)
