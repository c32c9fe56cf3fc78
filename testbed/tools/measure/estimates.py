"""Properties of a path, estimated from its tests. Rates are goodputs in bit/s, and times are in seconds."""

import math
from collections.abc import Sequence

import numpy as np

from testbed.network.model import Channel
from testbed.spec.parsing.units import RATE, format_quantity
from testbed.tools.measure.records import FlowRecord, Measurements, Pair

WARM_UP = 0.3
"""Fraction of a test that is left to slow start."""
_FULL = 0.9
"""Fraction of a path's capacity from which one stream is not limited by anything else."""
_SAWTOOTH_MEAN = 0.75
"""Fraction of a path's capacity that one stream gets if it overflows even the shortest queue."""
_MIN_LOSS_EVENTS = 3
_MIN_LOSS_SAMPLE = 25
"""Losses that give a standard error of 20% in the loss rate, and thus of 10% in a stream's goodput."""


def format_rate(rate: float) -> str:
    """Format a rate with three significant digits."""
    return format_quantity(float(f"{rate:.3g}"), RATE)


def align_flows(flows: Sequence[FlowRecord]) -> None:
    """Shift the received data of simultaneous flows to one clock.

    A flow starts late if its handshakes queue behind the others' data, but the time limit ends all flows together.
    """
    timed = [flow for flow in flows if not flow.is_truncated]
    lengths = [flow.sender[-1][0] for flow in timed]
    for flow, length in zip(timed, lengths, strict=True):
        delay = max(lengths) - length
        flow.received = [(round(time + delay, 6), size) for time, size in flow.received]


def get_duration(flows: Sequence[FlowRecord]) -> float:
    """Return the time at which the first flow of a test ended."""
    return min(flow.received[-1][0] for flow in flows)


def _count_received(flows: Sequence[FlowRecord], times: np.ndarray) -> np.ndarray:
    total = np.zeros(len(times))
    for flow in flows:
        ends, sizes = zip(*flow.received, strict=True)
        total += np.interp(times, ends, sizes)
    return total


def estimate_goodput(flows: Sequence[FlowRecord], start: float = WARM_UP, end: float = 1.0) -> float:
    """Return the total goodput of simultaneous flows between two fractions of their duration.

    After a loss, TCP withholds data and then delivers it at once, which distorts a mean. The bytes delivered equal the
    bytes transferred only between losses. The estimate is therefore the slope of their upper convex hull, in the
    middle of the period.
    """
    times = np.linspace(start, end, 200) * get_duration(flows)
    early_times, late_times = np.split(times, 2)
    early_sizes, late_sizes = np.split(_count_received(flows, times), 2)
    slopes = (late_sizes - early_sizes[:, None]) / (late_times - early_times[:, None])
    slope = slopes.max(axis=1).min()
    if slope <= 0:  # nothing arrived in the second half
        slope = late_sizes[-1] / late_times[-1]
    return 8 * float(slope)


def is_steady(flows: Sequence[FlowRecord], tolerance: float) -> bool:
    """Return whether the goodput changed by less than a relative tolerance after the warm-up."""
    middle = (WARM_UP + 1) / 2
    return math.isclose(estimate_goodput(flows, end=middle), estimate_goodput(flows, start=middle), rel_tol=tolerance)


def scales_with_streams(measurements: Measurements, pair: Pair) -> bool:
    """Return whether each parallel stream got nearly as much as one alone, so that the path may not have been full."""
    single = measurements.find_test([pair], is_parallel=False)
    parallel = measurements.find_test([pair])
    return estimate_goodput(parallel) > 0.7 * parallel[0].num_streams * estimate_goodput(single)


def has_retransmissions(flows: Sequence[FlowRecord]) -> bool:
    """Return whether the streams of a test lost at least one segment each, on average."""
    num_retransmitted = sum(count for flow in flows for _, count, _ in flow.sender)
    return num_retransmitted >= sum(flow.num_streams for flow in flows)


def estimate_queueing_delay(measurements: Measurements, flows: Sequence[FlowRecord]) -> float:
    """Return the largest increase of the RTT that all flows of a test saw."""
    delays = []
    for flow in flows:
        peak = max(rtt for _, _, rtt in flow.sender)
        delays.append(peak - measurements.get_rtt(flow.pair))
    return max(0.0, min(delays))


def _list_losses(flow: FlowRecord) -> list[int]:
    """Return the retransmissions in each interval after the warm-up that had any."""
    start = WARM_UP * get_duration([flow])
    return [count for time, count, _ in flow.sender if count and time > start]


def _count_segments(flow: FlowRecord) -> float:
    """Return the number of segments that arrived after the warm-up."""
    first, last = _count_received([flow], np.array([WARM_UP, 1]) * get_duration([flow]))
    return max(1.0, float(last - first) / Channel(mtu=flow.mtu).mss)


def compute_retransmitted_fraction(flow: FlowRecord) -> float:
    """Return the fraction of the segments after the warm-up that were retransmissions."""
    num_lost = sum(_list_losses(flow))
    return num_lost / (num_lost + _count_segments(flow))


def estimate_connection_limit(measurements: Measurements, pair: Pair) -> float | None:
    """Return the goodput of one stream if a window or a cap holds it below the path's capacity."""
    (single,) = measurements.find_test([pair], is_parallel=False)
    goodput = estimate_goodput([single])
    if goodput > _FULL * estimate_goodput(measurements.find_test([pair])) or not is_steady([single], 0.05):
        return None
    if loss := compute_retransmitted_fraction(single):
        # A policer drops far more than the random loss that would give this goodput (the Mathis equation).
        loss_limited = 8 * Channel(mtu=single.mtu).mss * math.sqrt(1.5 / loss)
        if goodput * measurements.get_rtt(pair) < 3 * loss_limited:
            return None
    return goodput


def is_loss_uncertain(measurements: Measurements, pair: Pair) -> bool:
    """Return whether a path's random loss was estimated from too few retransmissions."""
    (single,) = measurements.find_test([pair], is_parallel=False)
    return estimate_loss(measurements, pair) > 0 and sum(_list_losses(single)) < _MIN_LOSS_SAMPLE


def estimate_loss(measurements: Measurements, pair: Pair) -> float:
    """Return the probability of a loss that the test's own traffic did not cause.

    Ping sends too few probes to measure the losses that matter to TCP, and routers may drop its probes first. The
    estimate therefore counts the retransmissions of one stream that did not fill the path.
    """
    (single,) = measurements.find_test([pair], is_parallel=False)
    (parallel,) = measurements.find_test([pair])
    losses = _list_losses(single)
    if len(losses) < _MIN_LOSS_EVENTS or estimate_connection_limit(measurements, pair):
        return 0.0
    loss = compute_retransmitted_fraction(single)
    if estimate_goodput([single]) > _SAWTOOTH_MEAN * estimate_goodput([parallel]):
        # The stream may have caused its own losses, so they count only if the idle path lost probes too.
        probes = measurements.list_probes(pair)
        if probes.count(None) < 2:
            return 0.0
        return min(loss, probes.count(None) / len(probes))
    # Parallel streams give a larger sample, unless congestion has added more than two standard errors.
    parallel_loss = compute_retransmitted_fraction(parallel)
    if parallel_loss < loss * (1 + 2 / math.sqrt(sum(losses))):
        return parallel_loss
    return loss
