"""Resolution of scheduled outages and random churn into one schedule without overlaps."""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from heapq import merge
from operator import attrgetter

from testbed.network.model import Network
from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import Churn, Failure, FailureModel

RESOLUTION = 1e-3
"""Random uptimes and downtimes are rounded to a multiple of this many seconds."""
MAX_OUTAGES = 20_000
"""Maximum number of outages in a run, limited because every run spec stores the schedule."""
_TOLERANCE = 1e-9
"""Seconds by which the end of an outage may miss the start of an adjacent one, due to rounding."""


def resolve_failures(model: FailureModel, seed: int, end: float, network: Network | None = None) -> tuple[Failure, ...]:
    """Return the scheduled outages and the random ones that start before `end`, sorted by time, then by host.

    The outages of a host depend only on the seed, the entries that select it and its rank in `network`.
    """
    scheduled: dict[str, list[Failure]] = defaultdict(list)
    for failure in sorted(model.scheduled, key=attrgetter("time")):
        scheduled[failure.host].append(failure)
    random: dict[str, list[Iterator[Failure]]] = defaultdict(list)
    num_uses: Counter[str] = Counter()
    names = network.name_by_rank() if network and model.churn else {}
    for churn in sorted(model.churn, key=attrgetter("after")):
        streams = {host: f"host {names.get(host, host)}" for host in churn.hosts}
        if churn.group:
            streams = dict.fromkeys(churn.hosts, f"group of {streams[churn.hosts[0]]}")
        for host, stream in streams.items():
            random[host].append(_draw_outages(churn, host, seed, stream, num_uses[stream]))
        num_uses.update(set(streams.values()))
    failures: list[Failure] = []
    for host in scheduled.keys() | random.keys():
        outages = merge(scheduled[host], *random[host], key=attrgetter("time"))
        failures += _merge_overlaps(outages, end) if random[host] else _merge_overlaps(outages, float("inf"))
    return tuple(sorted(failures, key=attrgetter("time", "host")))


def estimate_outages(churn: Churn, end: float) -> float:
    """Return the approximate number of outages that a churn process starts before `end`."""
    cycles = 1.0 if churn.mttr is None else max(0.0, end - churn.after) / (churn.mttf + churn.mttr)
    return cycles * len(churn.hosts)


def _draw_outages(churn: Churn, host: str, seed: int, stream: str, index: int) -> Iterator[Failure]:
    """Yield the outages of an alternating renewal process. The same variates are scaled to any `mttf` and `mttr`."""
    rng = make_rng(seed, RngStream.FAILURES, int.from_bytes(hashlib.sha256(stream.encode()).digest()[:8]), index)

    def draw(mean: float) -> float:
        return max(RESOLUTION, round(mean * float(rng.standard_exponential()), 3))

    now = churn.after
    while True:
        now = round(now + draw(churn.mttf), 9)
        duration = None if churn.mttr is None else draw(churn.mttr)
        yield Failure(host, now, duration, churn.kind)
        if duration is None:
            return
        now += duration


def _merge_overlaps(outages: Iterable[Failure], end: float) -> list[Failure]:
    """Join a host's overlapping or adjacent outages, and return those that start before `end`.

    A joined outage has the kind of the first part that loses the host's state.
    """
    merged: list[Failure] = []
    recovery, num_late = -1.0, 0
    for outage in outages:
        if outage.time > recovery + _TOLERANCE:
            if outage.time >= end:
                break
            merged.append(outage)
        else:
            last = merged[-1]
            duration = outage.duration and round(max(recovery, outage.time + outage.duration) - last.time, 9)
            merged[-1] = replace(last, duration=duration, kind=outage.kind if last.kind == "pause" else last.kind)
        num_late += outage.time >= end
        if merged[-1].duration is None or num_late > MAX_OUTAGES:  # two processes may keep a host down indefinitely
            break
        recovery = merged[-1].time + merged[-1].duration
    return merged
