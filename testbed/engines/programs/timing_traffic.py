"""The traffic of the timed steps between each pair of hosts, from the logged collectives and the byte counters.

The counters do not name a destination. Traffic outside `torch.distributed` is therefore assumed to go to the server or,
without one, equally to the other workers.
"""

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace

from testbed.engines.programs.byte_counters import ByteCounters, ByteCounts
from testbed.engines.programs.timing_steps import (
    MIN_EXCHANGE,
    Events,
    Logs,
    TimedSteps,
    count_sent,
    find_timed_steps,
    select_events,
)

type Traffic = defaultdict[tuple[str, str], float]
"""Bytes by the sending and the receiving host."""
MAX_OVERHEAD = 0.1
"""Bound on headers and acknowledgements, as a fraction of the payload in both directions."""
MAX_CONTROL_BYTES = 2000
"""Bound on the bytes that a collective needs besides its payload."""


@dataclass(frozen=True)
class TimedJob:
    """The timed steps of all processes that trained, and their traffic."""

    processes: Sequence[TimedSteps]
    traffic: Traffic
    """Bytes per step."""
    assumed_pairs: Sequence[tuple[str, str]] = ()
    """Pairs of hosts among which bytes were divided equally, because the counters do not name their destination."""


def map_ranks(logs: Logs) -> dict[int, str]:
    """Return the host of each rank."""
    return {event[2]: host for host, events in logs for event in select_events(events, "rank")}


def _count_step_traffic(logs: Logs, processes: Sequence[TimedSteps]) -> Traffic:
    """Return the bytes of the collectives per step. A rank that does not train, such as a server, also counts."""
    hosts = map_ranks(logs)
    by_log = {id(steps.events): steps for steps in processes}
    traffic: Traffic = defaultdict(float)
    for host, events in logs:
        steps = by_log.get(id(events))
        if steps is not None:
            sent = {rank: size / steps.count for rank, size in count_sent(events, steps.start, steps.end).items()}
        else:
            sent = _count_served(events, processes)
        for rank, size in sent.items():
            if hosts.get(rank, host) != host:
                traffic[host, hosts[rank]] += size
    return traffic


def _count_served(events: Events, processes: Sequence[TimedSteps]) -> dict[int, float]:
    """Return the bytes per step that a process without steps sends to each rank that trains."""
    sent = {}
    for steps in processes:
        start = steps.start
        if start < steps.first_pass:
            # The round opens with a download, which the server may issue before the worker does.
            earlier = [event[1] for event in select_events(steps.events, "transfer") if event[1] <= start]
            start = max(earlier, default=-math.inf)
        for _, _, rank in select_events(steps.events, "rank"):
            sent[rank] = count_sent(events, start, steps.end)[rank] / steps.count
    return sent


class _OtherTraffic:
    """The part of the byte counters that collectives do not explain."""

    def __init__(self, logs: Logs, counters: ByteCounters) -> None:
        self._counters = counters
        self._messages: dict[str, list[tuple[float, int, int]]] = defaultdict(list)
        """The time, the bytes sent and the bytes received of each host's logged messages."""
        hosts = map_ranks(logs)
        for host, events in logs:
            for _, time, sizes in select_events(events, "send"):
                self._messages[host].append((time, 0, 0))
                for rank, size in sizes:
                    if hosts.get(rank, host) != host:
                        self._messages[host].append((time, size, 0))
                        self._messages[hosts[rank]].append((time, 0, size))

    def count(self, host: str, start: float, end: float) -> ByteCounts:
        """Return a host's other bytes in an interval."""
        if host not in self._counters.hosts:
            return ByteCounts(0, 0)
        messages = [message for message in self._messages[host] if start < message[0] <= end]
        sent = sum(message[1] for message in messages)
        received = sum(message[2] for message in messages)
        overhead = MAX_OVERHEAD * (sent + received) + MAX_CONTROL_BYTES * len(messages)
        total = self._counters.count(host, start, end)
        others = (total.sent - sent, total.received - received)
        return ByteCounts(*(size if size > overhead else 0 for size in others))

    def exists(self, start: float, end: float) -> bool:
        """Return whether any host receives other data in an interval. Bytes sent would include retransmissions.

        The whole run must agree, because a collective may be issued before the interval and arrive within it.
        """
        return any(
            min(self.count(host, start, end).received, self.count(host, -math.inf, math.inf).received) > MIN_EXCHANGE
            for host in self._counters.hosts
        )


def _extend_to_whole_rounds(steps: TimedSteps, counters: ByteCounters) -> TimedSteps:
    """Include the exchange after the last update and, if that is only an upload, the download before the first step."""
    if steps.host not in counters.hosts:
        return steps
    last = counters.count(steps.host, steps.last_update, math.inf)
    if max(last) < MIN_EXCHANGE:
        return steps
    start = steps.start
    initial = counters.count(steps.host, -math.inf, start)
    if last.received < MAX_OVERHEAD * last.sent < initial.received and not steps.omits_first:
        start = counters.find_start(steps.host, start, initial.received)
    return replace(steps, starts=(start, *steps.starts[1:]), end=max(steps.end, counters.find_end(steps.last_update)))


def _add_other_traffic(logs: Logs, counters: ByteCounters, other: _OtherTraffic) -> TimedJob:
    """Time all steps, and attribute the other traffic to the hosts that serve, or else to the other trainers."""
    found = (find_timed_steps(host, events, keep_first=True) for host, events in logs)
    processes = [_extend_to_whole_rounds(steps, counters) for steps in found if steps]
    traffic = _count_step_traffic(logs, processes)
    trainers = {steps.host: steps for steps in processes}
    start = min(steps.start for steps in processes)
    totals = {host: sum(other.count(host, start, math.inf)) for host in counters.hosts}
    servers = [host for host in totals if host not in trainers and totals[host] > MAX_OVERHEAD * max(totals.values())]
    assumed_pairs = []
    for host, steps in trainers.items():
        counts = other.count(host, steps.start, steps.end)
        peers = servers or [peer for peer in trainers if peer != host]
        for peer in peers:
            traffic[peer, host] += counts.received / len(peers) / steps.count
            if servers:
                traffic[host, peer] += counts.sent / len(peers) / steps.count
            if len(peers) > 1:
                assumed_pairs.append((host, peer))
    return TimedJob(processes, traffic, assumed_pairs)


def find_timed_job(logs: Logs, counters: ByteCounters) -> TimedJob | None:
    """Return the timed steps and their traffic, or None if no process completed a step."""
    processes = [steps for host, events in logs if (steps := find_timed_steps(host, events))]
    if not processes:
        return None
    traffic = _count_step_traffic(logs, processes)
    start = max(steps.first_pass for steps in processes)
    end = math.inf
    if traffic and connects_trainers(traffic, processes):  # later traffic is not training, but may be a checkpoint
        end = max(steps.end for steps in processes)
    other = _OtherTraffic(logs, counters)
    if other.exists(start, end):
        return _add_other_traffic(logs, counters, other)
    return TimedJob(processes, traffic)


def connects_trainers(traffic: Traffic, processes: Sequence[TimedSteps], min_bytes: float = MIN_EXCHANGE) -> bool:
    """Return whether exchanges of at least `min_bytes` in total connect all hosts that train."""
    pairs = [set(pair) for pair, size in traffic.items() if size * processes[0].count >= min_bytes]
    reached = {processes[0].host}
    while crossing := [pair for pair in pairs if len(pair & reached) == 1]:
        reached = reached.union(*crossing)
    return all(steps.host in reached for steps in processes)
