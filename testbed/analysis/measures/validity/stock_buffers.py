"""Estimates of how much the socket buffers of stock Linux would slow a run that had tuned ones.

A connection carries at most one window per round trip. The estimates apply that limit to the recorded traffic.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice, permutations

import numpy as np
import pandas as pd

from testbed.analysis.measures.failures.outages import get_host
from testbed.analysis.measures.time_intervals import FloatArray, compute_coverage, merge_intervals
from testbed.network.link_state import with_peak_links
from testbed.network.model import MSS
from testbed.network.nccl import CHANNELS
from testbed.network.routes import get_channels
from testbed.record.host_usage import HostUsage
from testbed.spec.run import RunSpec

STOCK_WINDOW = 2.8e6
"""Bytes per round trip that one connection carries with `tcp: {buffer: default}`."""
INITIAL_WINDOW = 10 * MSS
"""Initial congestion window in bytes (RFC 6928)."""
MIN_RTO = 0.2
"""Seconds that Linux adds to the RTT for its retransmission timeout."""
MAX_PAIRS = 2000
"""Number of pairs of hosts that are examined."""
MAX_OVERLAP = 0.1
"""Fraction of the added transfer time during which workers may compute, if it is to count as idle time."""


@dataclass(frozen=True)
class LimitedPath:
    """A path that one connection cannot fill. Like the run's records, its sizes and rates include `workload.scale`."""

    source: str
    target: str
    rtt: float
    """Round-trip time in seconds."""
    bandwidth: float
    """Bandwidth in bit/s that one connection with tuned buffers can use."""
    window: float
    """Bytes per round trip that the buffers allow."""

    @property
    def limit(self) -> float:
        """Goodput of one connection in bit/s."""
        return 8 * self.window / self.rtt


@dataclass(frozen=True)
class BufferEffect:
    """The estimated effect of small buffers on a run."""

    path: LimitedPath
    """The path that loses the most time."""
    delay: float
    """Added transfer time, as a fraction of the run's duration."""
    utilisation: float | None = None
    """Recorded compute utilisation. None if computation may hide the delay."""


def get_window(run: RunSpec) -> float:
    """Return the bytes per round trip that a run's `tcp.buffer` allows, or that stock buffers do if it has none."""
    if run.tcp.buffer is None or run.tcp.send_buffer:
        return STOCK_WINDOW * run.workload.scale
    return run.tcp.buffer / 2


def iter_limited_paths(run: RunSpec, pairs: Iterable[tuple[str, str]]) -> Iterator[LimitedPath]:
    """Yield the paths between `pairs` of hosts that the window limits, at the links' peak rates and delays."""
    window = get_window(run)
    peak = with_peak_links(run.network, run.changes)
    for source, target in islice(pairs, MAX_PAIRS):
        forward = get_channels(run.network, source, target, peak)
        backward = get_channels(run.network, target, source, peak)
        rtt = sum(channel.delay for channel in forward + backward)
        bandwidth = min(filter(None, (channel.connection_rate for channel in forward)), default=0.0)
        loss = sum(channel.loss for channel in forward)
        # Mathis et al. 1997: random loss keeps the mean window at MSS * sqrt(3 / (2 * loss)).
        if loss and run.tcp.congestion != "bbr" and MSS * math.sqrt(1.5 / loss) < window / 4:
            continue
        if bandwidth * rtt / 8 > window * run.network.framing.overhead:
            yield LimitedPath(source, target, rtt, bandwidth, window)


def has_limited_path(run: RunSpec) -> bool:
    """Return whether the window limits any path between the hosts that train."""
    hosts = dict.fromkeys(filter(None, (run.network.server, *run.network.workers)))
    return any(iter_limited_paths(run, permutations(hosts, 2)))


def estimate_from_messages(run: RunSpec, messages: pd.DataFrame, spans: pd.DataFrame) -> BufferEffect | None:
    """Estimate the effect on a run of an algorithm, or return None if no transfer would be slower.

    Each moment of the run is lengthened by the largest slowdown of the transfers in progress. Concurrent transfers
    therefore count once, and consecutive ones add up.
    """
    messages = messages.dropna(subset="arrived")
    if messages.empty:
        return None
    totals = messages.groupby(["source", "target"], observed=True)["bytes"].sum()
    heavy = totals[totals > get_window(run) * run.tcp.streams].nlargest(MAX_PAIRS)
    connections: dict[tuple[str, str], list[tuple[str, str]]] = {}
    for source, target in heavy.index:
        hosts = get_host(source), get_host(target)
        if hosts[0] != hosts[1] and set(hosts) <= set(run.network.hosts):
            connections.setdefault(hosts, []).append((source, target))
    if not connections:
        return None

    groups = messages.groupby(["source", "target"], observed=True)
    transfers: list[tuple[float, float, float]] = []
    delays: dict[LimitedPath, float] = {}
    for path in iter_limited_paths(run, connections):
        for pair in connections[path.source, path.target]:
            for start, end, delay in _iter_delays(run, path, groups.get_group(pair)):
                transfers.append((start, end, delay))
                delays[path] = delays.get(path, 0.0) + delay
    if not transfers:
        return None

    edges = np.unique([transfer[:2] for transfer in transfers])
    stretch = np.zeros(len(edges) - 1)
    for start, end, delay in transfers:
        covered = slice(*np.searchsorted(edges, (start, end)))
        stretch[covered] = np.maximum(stretch[covered], delay / (end - start))
    added = float(stretch @ np.diff(edges))

    compute = spans[(spans["phase"] == "compute") & spans["node"].isin(run.network.workers)]
    duration = float(np.nanmax([messages["arrived"].max(), compute["end"].max()]))
    utilisation = None
    if len(compute) and stretch @ _compute_busy_times(compute, edges) <= MAX_OVERLAP * added:
        utilisation = float((compute["end"] - compute["start"]).sum()) / compute["node"].nunique() / duration
    return BufferEffect(max(delays, key=delays.__getitem__), added / duration, utilisation)


def _compute_busy_times(compute: pd.DataFrame, edges: FloatArray) -> FloatArray:
    """Return the seconds for which the average worker computes between consecutive `edges`."""
    workers = compute.groupby("node", observed=True)
    total = np.zeros(len(edges))
    for _, rows in workers:
        total += compute_coverage(merge_intervals(rows["start"], rows["end"]), edges)
    return np.diff(total) / workers.ngroups


def _iter_delays(run: RunSpec, path: LimitedPath, messages: pd.DataFrame) -> Iterator[tuple[float, float, float]]:
    """Yield the start, end and added seconds of each uninterrupted transfer that the window would slow."""
    starts, ends = merge_intervals(messages["sent"], messages["arrived"])
    transfer_ids = np.searchsorted(starts, messages["sent"], side="right") - 1
    windows = np.bincount(transfer_ids, messages["bytes"]) / (path.window * run.tcp.streams)

    # The congestion window halves with each RTO of idle time (RFC 2861), and then doubles with each round trip.
    max_doublings = math.log2(path.window / INITIAL_WINDOW)
    doublings = np.zeros(len(starts))
    if run.tcp.slow_start_after_idle and run.tcp.congestion != "bbr":
        doublings[1:] = np.minimum((starts[1:] - ends[:-1]) // (path.rtt + MIN_RTO), max_doublings)
    doublings[0] = max_doublings
    # Slow start carries about one window in total, and the last window needs only half a round trip.
    round_trips = windows + np.maximum(doublings - 1, 0) - 0.5
    delays = round_trips * path.rtt - (ends - starts)
    is_slower = (windows > 1) & (delays > 0) & (ends > starts)
    return zip(starts[is_slower], ends[is_slower], delays[is_slower], strict=True)


def estimate_from_totals(
    run: RunSpec, usage: Mapping[str, HostUsage], duration: float, link_bytes: float
) -> BufferEffect | None:
    """Estimate the effect on programs, or return None if they sent too little over any limited path.

    Their connections are not recorded. This assumes that a host sends everything to one peer, but no more than the
    `link_bytes` that crossed links. The delay is the time that this takes beyond the host's recorded idle time.
    """
    effects = []
    for path in iter_limited_paths(run, permutations(usage, 2)):
        totals = usage[path.source]
        size = link_bytes if totals.sent_bytes is None else min(totals.sent_bytes, link_bytes)
        streams = CHANNELS * run.tcp.streams if run.algorithm.is_timing_only else 1
        if size <= 2 * streams * path.window or streams * path.limit >= path.bandwidth or not duration:
            continue
        needed = 8 * size / run.network.framing.overhead / (streams * path.limit)
        available = max(duration - totals.seconds, 8 * size / path.bandwidth)
        effects.append(BufferEffect(path, (needed - available) / duration))
    return max(effects, key=lambda effect: effect.delay, default=None)
